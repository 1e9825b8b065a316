package broker

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// mirrorTimeout bounds a request about mirrors, which has no timeout of its own.
const mirrorTimeout = 25 * time.Second

// MirrorHandler executes a request about mirrors. It is safe for concurrent use.
type MirrorHandler = func(context.Context, *mirrorapi.Request) (*mirrorapi.Response, error)

// mirrorRequest answers the tagged field [kafkaext.MirrorTag] of DescribeCluster.
func (c *call) mirrorRequest(value []byte) []byte {
	resp, err := c.executeMirrorRequest(value)
	if err != nil {
		resp = &mirrorapi.Response{Error: err.Error()}
	}
	encoded, _ := json.Marshal(resp) // plain data
	return encoded
}

func (c *call) executeMirrorRequest(value []byte) (*mirrorapi.Response, error) {
	if err := c.authorize(auth.Describe, auth.Cluster()); err != nil {
		return nil, err
	}
	req, err := mirrorapi.DecodeRequest(value)
	if err != nil {
		return nil, err
	}
	if !req.ReadsOnly() {
		if err := c.authorize(auth.Alter, auth.Cluster()); err != nil {
			return nil, err
		}
	}
	if !req.ReadsOnly() && req.Action != mirrorapi.ExportUsers {
		c.audit(string(req.Action)+" mirror", req.Name, req.Summary())
	}
	ctx, cancel := context.WithTimeout(c.conn.ctx, mirrorTimeout)
	defer cancel()
	resp, err := c.server.options.Mirrors(ctx, req)
	if err == nil && resp.Users != nil { // a standby asks every few seconds, and gets them only after a change
		c.audit("export users", "", fmt.Sprintf("%d credentials", len(resp.Users.Credentials)))
	}
	return resp, err
}
