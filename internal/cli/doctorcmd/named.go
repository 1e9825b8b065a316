package doctorcmd

import (
	"context"
	"errors"

	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/listenerapi"
)

// namedServer returns client if its address decides which listeners are examined, and nil if the settings do.
func namedServer(client *kclient.Flags, server Server) *kclient.Flags {
	if client.IsOnCommandLine() || (!server.HasKafka && client.IsNamed()) {
		return client
	}
	return nil
}

// examineNamed checks the listeners of the server that a client's address names.
func examineNamed(ctx context.Context, client *kclient.Flags, withHTTP bool) []Finding {
	const check = "kafka listener"
	node, err := client.FindNode(ctx)
	if err != nil {
		return []Finding{fail(check, "%v", err)}
	}
	login, _ := client.Login() // read before connecting
	asked, err := askCluster(ctx, node.Dialed, login.Kafka()...)
	if err != nil {
		return []Finding{fail(check, "%s: %v", node.Dialed, err)}
	}
	findings := examineCluster(ctx, node.Dialed, asked, login.Kafka()...)
	findings = append(findings, examineMaintenance(ctx, node.Dialed, login.Kafka()...)...)
	if !withHTTP {
		return findings
	}
	address, err := node.To(node.HTTP)
	switch {
	case node.Unknown != nil:
		err = node.Unknown
	case errors.Is(err, listenerapi.ErrOff):
		return findings
	}
	if err != nil {
		return append(findings, warn(httpCheck, "not checked, because %v; name it with --http-listen", err))
	}
	scheme := "http"
	if node.HTTP.TLS {
		scheme = "https"
	}
	return append(findings, examineReadiness(ctx, scheme, address))
}
