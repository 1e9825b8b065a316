package tablecatalog

import (
	"fmt"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// DefaultCodec returns how a node compresses the batches of a table that has no option compression.
func (c *Catalog) DefaultCodec() arrowbatch.Codec {
	if c.log.View().Level() < meta.LevelRelease070 {
		return arrowbatch.Zstd
	}
	return arrowbatch.Planes
}

// checkBytePlanes refuses the option while a node may refuse batches with byte planes. Writers and nodes that see it send them unasked.
func (c *Catalog) checkBytePlanes(o protocol.Options) error {
	if o.BytePlanes && c.log.View().Level() < meta.LevelRelease090 {
		return fmt.Errorf("%w: the option byte_planes needs every node of the cluster to run release 0.9.0 or later", meta.LevelTooLow)
	}
	return nil
}
