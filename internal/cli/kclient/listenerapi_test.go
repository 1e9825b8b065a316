package kclient

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/listenerapi"
)

func TestAnotherListenerIsSoughtWhereTheClientCanSafelyReachIt(t *testing.T) {
	type listener = listenerapi.Listener
	remote := listenerapi.Route{Dialed: "db.example:9092", Arrived: "10.0.0.5:9092"}
	local := listenerapi.Route{Dialed: "localhost:9092", Arrived: "127.0.0.1:9092", IsLocal: true}
	forwarded := listenerapi.Route{Dialed: "localhost:19092", Arrived: "172.17.0.2:9092", IsLocal: true}
	for name, test := range map[string]struct {
		node          Node
		to            *listener
		want, failure string
	}{
		"bound to all addresses":    {node: Node{Route: remote}, to: &listener{Address: "[::]:7"}, want: "db.example:7"},
		"bound as Kafka is":         {node: Node{Route: remote}, to: &listener{Address: "10.0.0.5:7"}, want: "db.example:7"},
		"bound to another address":  {node: Node{Route: remote}, to: &listener{Address: "10.1.0.5:7"}, want: "10.1.0.5:7"},
		"advertised":                {node: Node{Route: remote}, to: &listener{Address: "f.example:7", IsAdvertised: true}, want: "f.example:7"},
		"on this machine":           {node: Node{Route: local}, to: &listener{Address: "127.0.0.1:7"}, want: "localhost:7"},
		"on the server's loopback":  {node: Node{Route: remote}, to: &listener{Address: "127.0.0.1:7"}, failure: "only the server's own machine"},
		"advertised as localhost":   {node: Node{Route: remote}, to: &listener{Address: "localhost:7", IsAdvertised: true}, failure: "own machine"},
		"behind a forwarded port":   {node: Node{Route: forwarded}, to: &listener{Address: "0.0.0.0:7"}, want: "localhost:7"},
		"forwarded, and advertised": {node: Node{Route: forwarded}, to: &listener{Address: "localhost:17", IsAdvertised: true}, want: "localhost:17"},
		"off":                       {node: Node{Route: local}, failure: "it has none"},
		"with TLS, as Kafka":        {node: Node{Route: remote, hasTLS: true}, to: &listener{Address: ":7", TLS: true}, want: "db.example:7"},
		"without Kafka's TLS":       {node: Node{Route: remote, hasTLS: true}, to: &listener{Address: ":7"}, failure: "it has no TLS"},
		"without TLS, on loopback":  {node: Node{Route: local, hasTLS: true}, to: &listener{Address: "127.0.0.1:7"}, want: "localhost:7"},
	} {
		got, err := test.node.Reach(test.to, "listener")
		require.Equal(t, test.want, got, name)
		if test.failure != "" {
			require.ErrorContains(t, err, test.failure, name)
		}
	}
}
