package flightrpc

import (
	"context"
	"net"

	"google.golang.org/grpc/metadata"
)

// MarkLoopback adds [LoopbackHeader] to the calls under ctx if the node's address is on loopback. It matters only to
// servers before release 0.9.0, which do not send byte planes. Nodes do not use it, since they may relay the batches to a distant reader.
func (c *Conn) MarkLoopback(ctx context.Context) context.Context {
	host, _, _ := net.SplitHostPort(c.node.Address) // another kind of address has no host
	if host != "localhost" && !net.ParseIP(host).IsLoopback() {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, LoopbackHeader, "true")
}
