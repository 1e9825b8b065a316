package sqlsession

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheIDOfASessionFindsNoneOnAnotherNode(t *testing.T) {
	one, other := New(Options{}), New(Options{})
	c := &Session{}
	one.add(c, 4)
	other.add(&Session{}, 4)
	require.Same(t, c, one.find(c.id))
	require.Nil(t, other.find(c.id))
}
