package doctorcmd

import (
	"context"
	"errors"
	"net/url"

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
	const notChecked = "not checked, because %v; name it with --http-listen"
	if err != nil {
		return append(findings, warn(httpCheck, notChecked, err))
	}
	scheme := "http"
	if node.HTTP.TLS {
		scheme = "https"
	}
	asking, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	err = listenerapi.CheckHTTP(asking, probeTransport(), &url.URL{Scheme: scheme, Host: address}, node.Cluster)
	switch {
	case errors.Is(err, listenerapi.ErrOtherServer):
		return append(findings, warn(httpCheck, notChecked, node.Misrouted(address)))
	case err != nil:
		return append(findings, fail(httpCheck, "%s: %v", address, err))
	}
	return append(findings, examineReadiness(ctx, scheme, address))
}
