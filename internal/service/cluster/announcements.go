package cluster

import (
	"context"
	"encoding/json"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/tagcall"
	"github.com/tidemark-io/tidemark/internal/meta/readlease"
)

// ReadLease returns the node's lease on reads of tables. It is nil if m is.
func (m *Member) ReadLease() *readlease.Lease {
	if m == nil {
		return nil
	}
	return m.lease
}

// askToConfirm is a [readlease.AskFunc].
func (m *Member) askToConfirm(ctx context.Context, node int32, a readlease.Announcement) bool {
	confirmed := true // releases before 0.7.0 ignore the tag, and have no lease to wait for
	err := tagcall.CallJSON(ctx, m.o.Peers.At(node), kafkaext.AnnounceTag, a, &confirmed)
	return err == nil && confirmed
}

func (m *Member) confirm(ctx context.Context, request []byte) []byte {
	var a readlease.Announcement
	confirmed := json.Unmarshal(request, &a) == nil && m.lease.Confirm(ctx, a)
	encoded, _ := json.Marshal(confirmed) // plain data
	return encoded
}
