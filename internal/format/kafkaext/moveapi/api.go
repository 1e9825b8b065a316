// Package moveapi holds the requests that move a topic to object storage: JSON in a tagged field of DescribeCluster, so that they
// have the login and the ACLs of the Kafka listener.
package moveapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
)

// Action is what a request asks for.
type Action string

// The actions. Describe needs the right to describe the topic, and the others the right to alter it. All may be repeated.
const (
	Start    Action = "start"
	Describe Action = "describe"
	Cancel   Action = "cancel"
)

// Request is a request about the move of a topic.
type Request struct {
	Action Action `json:"action"`
	Topic  string `json:"topic"`
}

// DecodeRequest refuses fields that this release does not know, so that no option is ignored.
func DecodeRequest(data []byte) (Request, error) {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	var req Request
	if err := decoder.Decode(&req); err != nil {
		return Request{}, fmt.Errorf("invalid request about a move: %w", err)
	}
	return req, nil
}

// State says where a topic is.
type State string

// The states of a topic, in their order.
const (
	OnDisk    State = "disk"
	Copying   State = "copying"
	Switching State = "switching" // producers wait
	Moved     State = "object"    // every partition is served from the object store
)

// Status is the answer to a [Request].
type Status struct {
	Error string `json:"error,omitempty"`
	Topic string `json:"topic,omitempty"`
	State State  `json:"state,omitempty"`
	// Copied of Total offsets are in the object store, during a move. Unreported partitions are in neither.
	Copied     int64    `json:"copied,omitempty"`
	Total      int64    `json:"total,omitempty"`
	Unreported int32    `json:"unreported,omitempty"`
	Problems   []string `json:"problems,omitempty"`
}

// Call sends a request to a server and returns its answer, or the error that it holds.
func Call(ctx context.Context, server kmsg.Requestor, req Request) (Status, error) {
	var status *Status
	err := tagcall.CallJSON(ctx, server, kafkaext.MoveTag, req, &status)
	switch {
	case err != nil:
		return Status{}, err
	case status == nil:
		return Status{}, Refusal("this server cannot move topics: that needs Tidemark 0.4.0 or later")
	case status.Error != "":
		return Status{}, Refusal(status.Error)
	}
	return *status, nil
}

// Refusal is an error that a server answered with. After any other error of [Call], the request may not have arrived.
type Refusal string

func (r Refusal) Error() string { return string(r) }

// IsRefusal reports whether err is a [Refusal].
func IsRefusal(err error) bool { return errors.As(err, new(Refusal)) }
