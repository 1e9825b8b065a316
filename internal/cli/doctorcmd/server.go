package doctorcmd

import (
	"context"
	"slices"

	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
)

// Server is what the doctor examines: the settings, and what a start would derive from them. The caller derives that, so that this
// package does not link the server.
type Server struct {
	Settings    config.Server
	Descriptors int64 // the limit; 0 if unknown
	// HasKafka and HasHTTP say that the settings name those listeners, rather than leave them at their defaults.
	HasKafka, HasHTTP bool
	// StartSQLWorker starts a worker and ends it again. It returns the interpreter.
	StartSQLWorker func(context.Context) (python string, err error)
}

// kafkaListeners returns the Kafka listeners, with advertised addresses as clients get them: without a protocol.
func kafkaListeners(s config.Server) []config.Listener {
	listeners := slices.Clone(s.Kafka)
	for i, l := range listeners {
		listeners[i].Advertise = auth.Address(l.Advertise)
	}
	return listeners
}
