package broker

import (
	"encoding/binary"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/partition"
)

func TestAnArrayCountBelowMinusOneClosesTheConnection(t *testing.T) {
	r := newRig(t)
	c, frame := r.dial(), frameOf(&kmsg.DescribeGroupsRequest{}, 1)
	binary.BigEndian.PutUint32(frame[len(frame)-4:], 1<<32-2)
	_, err := c.conn.Write(frame)
	require.NoError(t, err)
	c.requireClosed()
	require.ErrorIs(t, r.events.closing(t, 1).Err, errNegativeCount)
}

func TestClientsOlderThanTheStorageErrorGetNotLeader(t *testing.T) {
	err := partition.ErrStorage
	require.Equal(t, []int16{6, 56, 6, 56}, []int16{produceCode(err, 3), produceCode(err, 4), fetchCode(err, 5), fetchCode(err, 6)})
}
