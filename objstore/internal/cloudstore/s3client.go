package cloudstore

import (
	"context"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"strconv"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"

	"github.com/tidemark-io/tidemark/internal/base/network"
)

// idleConnections covers the most calls that a server makes at once by default. The library keeps 10, so that every burst would
// connect anew.
const idleConnections = 1100

// configure replaces, in place, the client that gocloud.dev made and has not used yet. It keeps more connections.
func configure(client *s3.Client, sockets *connections, t timeout) {
	*client = *s3.New(client.Options(), func(o *s3.Options) {
		if buildable, ok := o.HTTPClient.(*awshttp.BuildableClient); ok {
			o.HTTPClient = buildable.WithTransportOptions(func(t *http.Transport) {
				t.MaxIdleConns, t.MaxIdleConnsPerHost = idleConnections, idleConnections
				t.DialContext = sockets.track(dial)
			})
		}
		o.Logger = logging.Nop{} // it would print a line for each read of a range, which has no checksum
		o.APIOptions = append(o.APIOptions, t.detachSessions)
		o.Retryer = retry.AddWithMaxBackoffDelay(o.Retryer, MaxLibraryDelay)
		if n, _ := strconv.Atoi(os.Getenv("AWS_MAX_ATTEMPTS")); n > 0 { // ignored by gocloud.dev's retryer
			o.RetryMaxAttempts = n
		}
	})
}

// detachSessions gives the request for a session of a directory bucket a context of its own. The library renews a session in the
// background with the context of the call that has noticed its age, and that call ends first.
func (t timeout) detachSessions(stack *middleware.Stack) error {
	if stack.ID() != "CreateSession" {
		return nil
	}
	detach := func(
		ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler,
	) (middleware.InitializeOutput, middleware.Metadata, error) {
		call := t.attempt(untraced{context.WithoutCancel(ctx)}, 0)
		defer call.end()
		return next.HandleInitialize(call, in)
	}
	return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("DetachSession", detach), middleware.Before)
}

// untraced hides the trace of another [attempt], whose timers a request would otherwise stop.
type untraced struct{ context.Context }

func (c untraced) Value(key any) any {
	value := c.Context.Value(key)
	if _, isTrace := value.(*httptrace.ClientTrace); isTrace {
		return nil
	}
	return value
}

// dial has a deadline of its own, because a dial can outlast its request.
func dial(ctx context.Context, kind, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, awshttp.DefaultDialConnectTimeout)
	defer cancel()
	return network.Dial(ctx, kind, address)
}

// refreshCredentials makes the next request fetch credentials, which the store found expired before our clock did.
func (b *s3Bucket) refreshCredentials() {
	if cache, ok := b.client.Options().Credentials.(*aws.CredentialsCache); ok {
		cache.Invalidate()
	}
}
