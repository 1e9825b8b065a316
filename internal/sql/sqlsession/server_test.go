package sqlsession

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheIDOfASessionFindsNoneOnAnotherNode(t *testing.T) {
	var one, other Sessions
	c := &session{}
	one.add(c, 4)
	other.add(&session{}, 4)
	require.Same(t, c, one.find(c.key.ProcessID))
	require.Nil(t, other.find(c.key.ProcessID))
}
