package node

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/base/memplan"
	"github.com/tidemark-io/tidemark/internal/listener/registryapi"
	"github.com/tidemark-io/tidemark/internal/service/registry"
)

// openSchemas serves the schema registry. It follows the object store, whose catalog must have each change before it is used.
func (n *storageStage) openSchemas(context.Context) error {
	n.schemas = registry.New(n.meta, n.memory.Bytes(memplan.SchemaParsing))
	n.memory.Pool().Count(n.schemas.HeldBytes)
	n.mount("the schema registry", registryAPI.Routes, registryapi.New(n.schemas, n.log))
	return nil
}
