package topicadmin_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/moveapi"
)

// kafka ignores tagged fields that it does not know.
type kafka struct{}

func (kafka) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	return req.ResponseKind(), nil
}

func TestAServerThatIgnoresTheRequestIsNotTakenToHaveMovedTheTopic(t *testing.T) {
	_, err := moveapi.Call(t.Context(), kafka{}, moveapi.Request{Action: moveapi.Start, Topic: "orders"})
	require.True(t, moveapi.IsRefusal(err))
}

func TestAnUnknownOptionIsRefused(t *testing.T) {
	_, err := moveapi.DecodeRequest([]byte(`{"action":"start","topic":"orders","to":"disk"}`))
	require.ErrorContains(t, err, `"to"`)
}
