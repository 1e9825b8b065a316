package assignor_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/engine/group/consumergroup"
)

func TestAnEncodedAssignmentEndsInEmptyUserDataNotNull(t *testing.T) {
	version, topics, userData := []byte{0, 0}, []byte{0, 0, 0, 0}, []byte{0, 0, 0, 0}
	require.Equal(t, slices.Concat(version, topics, userData), new(consumergroup.Group).EncodeAssignment(nil))
}
