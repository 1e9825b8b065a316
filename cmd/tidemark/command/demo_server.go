package command

import (
	"context"

	"github.com/tidemark-io/tidemark/internal/node"
)

// demoServer is the server that `tidemark demo` starts for itself.
type demoServer struct {
	node    *node.Node
	address string
}

// startDemoServer starts a server on a free port with its data in dir.
func startDemoServer(ctx context.Context, dir string, console bool) (*demoServer, error) {
	free := node.Listener{Listen: "127.0.0.1:0"}
	config := node.Config{DataDir: dir, Kafka: []node.Listener{free}, Tables: node.TableConfig{Flight: free}, Version: version}
	if console {
		config.HTTP = free.Listen
	}
	n, err := node.Open(ctx, config)
	if err != nil {
		return nil, err
	}
	return &demoServer{node: n, address: n.Addrs().Kafka.String()}, nil
}

// close stops the server; its data stays in the directory.
func (s *demoServer) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	return s.node.Close(ctx)
}
