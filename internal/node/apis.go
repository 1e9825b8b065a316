package node

import (
	"github.com/tidemark-io/tidemark/internal/listener/admin"
	"github.com/tidemark-io/tidemark/internal/listener/lakecatalog"
	"github.com/tidemark-io/tidemark/internal/listener/registryapi"
)

// newAPIs returns the REST services of the HTTP listener. Each gets its handler from the step that opens its subsystem.
func (n *adminStage) newAPIs() []*admin.API {
	var apis []*admin.API
	n.icebergAPI = &admin.API{Path: lakecatalog.Path, WriteError: lakecatalog.WriteError, Credentials: lakecatalog.Credentials}
	apis = append(apis, n.icebergAPI)
	n.registryAPI = &admin.API{Path: registryapi.Path, WriteError: registryapi.WriteError}
	apis = append(apis, n.registryAPI)
	return apis
}
