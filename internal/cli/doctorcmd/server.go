package doctorcmd

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/meta/metastore"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/security"
)

// Server is what the doctor examines: the settings, and what a start would derive from them. The caller derives that, so that this
// package does not link the server.
type Server struct {
	Settings      config.Server
	Kafka         []Listener
	MetaStore     metastore.MetaStore
	Security      security.Config
	SecurityError error // why a start would refuse the security settings, or nil
	MemoryBytes   int64 // the limit; 0 for none
	Descriptors   int64 // the limit; 0 if unknown
	// StartSQLWorker starts a worker and ends it again. It returns the interpreter.
	StartSQLWorker func(context.Context) (python string, err error)
}

// Listener is an address to listen on, and the one that it advertises, which may be empty.
type Listener struct {
	Listen    string
	Advertise string
}
