package grouphost

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
)

func TestVersion1IsReadAndOtherVersionsAreRefused(t *testing.T) {
	got, err := decodeConfig(meta.KV{Version: 1, Value: []byte("TMGC\x01" + `{"consumer.session.timeout.ms":"10000"}`)})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"consumer.session.timeout.ms": "10000"}, got)
	_, err = decodeConfig(meta.KV{Version: 1, Value: []byte("TMGC\x02{}")})
	require.ErrorContains(t, err, `"TMGC\x02"`)
}
