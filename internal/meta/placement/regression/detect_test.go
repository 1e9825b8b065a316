package regression

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestTheReportOfANewDirectoryHoldsUntilARegistrationOrARestore(t *testing.T) {
	directory := NewDirectory{Node: 2, ID: [16]byte{1}, BrokerEpoch: 7}
	require.Equal(t, meta.PutKv{Key: "cluster/position/2/reported", Value: []byte("01000000000000000000000000000000 7")}, directory.Report())
	reported, _ := meta.Empty().Apply(1, meta.Entry{Commands: []meta.Command{directory.Report()}})
	require.True(t, directory.IsReported(reported))

	require.False(t, NewDirectory{Node: 2, ID: [16]byte{2}, BrokerEpoch: 7}.IsReported(reported))
	require.False(t, NewDirectory{Node: 2, ID: [16]byte{1}, BrokerEpoch: 8}.IsReported(reported))
	restored, err := Mark(reported)
	require.NoError(t, err)
	require.False(t, directory.IsReported(restored))
}
