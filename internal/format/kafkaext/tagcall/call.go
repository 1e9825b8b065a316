// Package tagcall sends Tidemark's own requests in tagged fields of DescribeCluster, so that they have the login and the ACLs of the
// Kafka listener. The answers are JSON.
package tagcall

import (
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Call sends a value under a tag, and decodes what the response has under that tag into answer. If the server ignores the tag, as
// Apache Kafka and earlier releases do, answer stays as it is.
func Call(ctx context.Context, server kmsg.Requestor, tag uint32, value []byte, answer any) error {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(tag, value)
	resp, err := req.RequestWith(ctx, server)
	if err != nil {
		return err
	}
	err = kerr.ErrorForCode(resp.ErrorCode)
	resp.UnknownTags.Each(func(found uint32, encoded []byte) {
		if found == tag {
			err = json.Unmarshal(encoded, answer)
		}
	})
	return err
}

// CallJSON is [Call] with a request that is sent as JSON.
func CallJSON(ctx context.Context, server kmsg.Requestor, tag uint32, request, answer any) error {
	value, err := json.Marshal(request)
	if err != nil {
		return err
	}
	return Call(ctx, server, tag, value, answer)
}
