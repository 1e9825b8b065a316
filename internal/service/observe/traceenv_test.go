package observe

import (
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

func TestMalformedResourceAttributesDoNotStopTraces(t *testing.T) {
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "team=data,no value")
	traces, err := NewTraces(prometheus.NewRegistry(), slog.New(slog.DiscardHandler), TraceOptions{Endpoint: "http://127.0.0.1:1"})
	require.NoError(t, err)
	require.NotNil(t, traces)
	require.NoError(t, traces.Close(t.Context())) // there is no span to send
}
