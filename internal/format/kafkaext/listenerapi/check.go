package listenerapi

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// A listener confirms the id of its cluster without a login, so that none is sent to another server. It never tells the id to a
// caller who does not know it.

// ClusterHeader carries the id in a request for /readyz. The response repeats it if it is right.
const ClusterHeader = "Tidemark-Cluster"

// HealthService is the name that the gRPC health check of a Flight listener knows only in that cluster.
func HealthService(cluster string) string { return "tidemark.cluster." + cluster }

// ErrOtherServer means that a listener does not belong to the cluster.
var ErrOtherServer = errors.New("another server answers there")

// CheckFlight asks the listener at a HOST:PORT whether it belongs to a cluster. It uses plaintext unless the options have TLS.
func CheckFlight(ctx context.Context, address, cluster string, options ...grpc.DialOption) error {
	plaintext := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	conn, err := grpc.NewClient("passthrough:///"+address, append(plaintext, options...)...)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	_, err = grpc_health_v1.NewHealthClient(conn).Check(ctx, &grpc_health_v1.HealthCheckRequest{Service: HealthService(cluster)})
	if status.Code(err) == codes.NotFound {
		return ErrOtherServer
	}
	return err
}

// CheckHTTP asks the listener at a URL's scheme and host whether it belongs to a cluster.
func CheckHTTP(ctx context.Context, transport http.RoundTripper, server *url.URL, cluster string) error {
	probe := url.URL{Scheme: server.Scheme, Host: server.Host, Path: "/readyz"}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, probe.String(), nil)
	if err != nil {
		return err
	}
	req.Header.Set(ClusterHeader, cluster)
	req.Close = true
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	_ = resp.Body.Close() // only the header counts
	if resp.Header.Get(ClusterHeader) != cluster {
		return ErrOtherServer
	}
	return nil
}
