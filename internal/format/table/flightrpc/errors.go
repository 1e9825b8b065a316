package flightrpc

import (
	"encoding/json"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// These reasons start the status message, which is the one part of an error that every Flight client shows.
const notLeader, schemaChanged = "not_leader: ", "schema_changed: "

// ErrSchemaChanged ends a stream whose announced schema is out of date.
var ErrSchemaChanged = status.Error(codes.FailedPrecondition, schemaChanged+"the table has a new schema, start the call again")

// Redirect returns the error of a node that does not lead a bucket.
func Redirect(bucket protocol.Bucket, to protocol.Node) error {
	return status.Error(codes.FailedPrecondition, notLeader+string(JSON(map[string]any{"redirect": map[string]any{"bucket": bucket, "to": to}})))
}

// ParseRedirect returns the arguments of [Redirect], and false for any other error.
func ParseRedirect(err error) (bucket protocol.Bucket, to protocol.Node, isRedirect bool) {
	s := status.Convert(err)
	text, hasPrefix := strings.CutPrefix(s.Message(), notLeader)
	var document struct {
		Redirect struct {
			Bucket protocol.Bucket
			To     protocol.Node
		}
	}
	isRedirect = s.Code() == codes.FailedPrecondition && hasPrefix && json.Unmarshal([]byte(text), &document) == nil
	return document.Redirect.Bucket, document.Redirect.To, isRedirect
}

// Retriable reports whether a call may succeed when it is made again, at the bucket's current leader.
func Retriable(err error) bool {
	s := status.Convert(err)
	return s.Code() == codes.Unavailable ||
		(s.Code() == codes.FailedPrecondition && (strings.HasPrefix(s.Message(), notLeader) || strings.HasPrefix(s.Message(), schemaChanged)))
}

// TooLarge reports whether a server refused a batch for its size, or for that of the rows that its keys match.
func TooLarge(err error) bool {
	return status.Code(err) == codes.InvalidArgument && HasReason(err, ReasonTooLarge)
}

// JSON encodes a document of package protocol, which cannot fail.
func JSON(document any) []byte {
	text, err := json.Marshal(document)
	if err != nil {
		panic(err)
	}
	return text
}
