package broker

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Kafka's bit fields for a client that may do everything.
const (
	allTopicOperations   int32 = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	allClusterOperations int32 = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
)

func TestEveryAPIDeclaresItsAuthorization(t *testing.T) {
	for _, a := range apiTable() {
		require.NotZero(t, a.access, a.name)
	}
}
