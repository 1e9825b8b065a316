package broker

import (
	"context"
	"encoding/json"
	"time"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// moveTimeout bounds a request about a move, which has no timeout of its own.
const moveTimeout = 25 * time.Second

// MoveHandler executes a request about the move of a topic to object storage. It is safe for concurrent use.
type MoveHandler = func(context.Context, moveapi.Request) (moveapi.Status, error)

// moveRequest answers the tagged field [kafkaext.MoveTag] of DescribeCluster.
func (c *call) moveRequest(value []byte) []byte {
	status, err := c.executeMoveRequest(value)
	if err != nil {
		status = moveapi.Status{Error: err.Error()}
	}
	encoded, _ := json.Marshal(status) // plain data
	return encoded
}

func (c *call) executeMoveRequest(value []byte) (moveapi.Status, error) {
	req, err := moveapi.DecodeRequest(value)
	if err != nil {
		return moveapi.Status{}, err
	}
	if err := checkTopicName(req.Topic); err != nil {
		return moveapi.Status{}, err
	}
	operation := auth.Alter
	if req.Action == moveapi.Describe {
		operation = auth.Describe
	}
	if err := c.authorize(operation, auth.Topic(req.Topic)); err != nil {
		return moveapi.Status{}, err
	}
	ctx, cancel := context.WithTimeout(c.conn.ctx, moveTimeout)
	defer cancel()
	status, err := c.server.options.Moves(ctx, req)
	if operation == auth.Alter && (err == nil || ctx.Err() != nil) {
		c.audit("move topic", req.Topic, string(req.Action))
	}
	return status, err
}
