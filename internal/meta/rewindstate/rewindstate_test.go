package rewindstate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestKeysAndValuesKeepTheirFormat(t *testing.T) {
	mark := Mark{Topic: meta.TopicID{1}, Partition: 2, Epoch: 3}
	const name = "AQAAAAAAAAAAAAAAAAAAAA/2/0000000003"
	require.Equal(t, meta.PutKv{
		Key: "rewinds/marked/" + name, Value: []byte(`{"topic":[1,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0],"partition":2,"epoch":3}`),
	}, mark.Put())
	require.Equal(t, []meta.Command{
		meta.PutKvIfAbsent{Key: "rewinds/recorded/" + name, Value: []byte(`{"epoch":3,"at_ms":4,"start":5,"end":6}`)},
		meta.DeleteKv{Key: "rewinds/marked/" + name},
	}, mark.Record(4, 5, 6))
}
