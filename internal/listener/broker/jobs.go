package broker

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// JobHandler answers a request for the list of jobs. It authorizes the session in the context itself, and bounds its own time.
type JobHandler = func(context.Context, jobapi.Request) (*jobapi.Response, error)

// jobRequest answers the tagged field [kafkaext.JobsTag] of DescribeCluster.
func (c *call) jobRequest(value []byte) []byte {
	resp, err := c.executeJobRequest(value)
	if err != nil {
		resp = &jobapi.Response{Error: err.Error()}
	}
	encoded, _ := json.Marshal(resp) // plain data
	return encoded
}

func (c *call) executeJobRequest(value []byte) (*jobapi.Response, error) {
	var req jobapi.Request
	if err := json.Unmarshal(value, &req); err != nil {
		return nil, fmt.Errorf("invalid request for jobs: %w", err)
	}
	return c.server.options.Jobs(auth.NewContext(c.conn.ctx, c.session), req)
}
