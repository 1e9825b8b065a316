package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/listener/httpapi/produce"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
	"github.com/tidemark-io/tidemark/internal/sql/sqlserver"
)

type httpError struct {
	status     int
	text       string
	retryAfter time.Duration
	// proxyCode, unless it is 0, replaces the REST Proxy's usual error code for the status.
	proxyCode int
}

func (e *httpError) Error() string { return e.text }

func refusal(status int, format string, args ...any) error {
	return &httpError{status: status, text: fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error {
	return refusal(http.StatusBadRequest, format, args...)
}

// statusOf never returns 500, after which senders of OTLP drop their batch.
func statusOf(err error) int {
	if own, ok := errors.AsType[*httpError](err); ok {
		return own.status
	}
	kafka, isKafka := errors.AsType[*kerr.Error](err)
	switch kind := tableservice.KindOf(err); {
	case errors.Is(err, produce.ErrTooManyIDs):
		return http.StatusTooManyRequests
	case kafka == kerr.MessageTooLarge, kafka == kerr.RecordListTooLarge:
		return http.StatusRequestEntityTooLarge
	case isKafka && !kafka.Retriable && kafka != kerr.UnknownServerError:
		return http.StatusBadRequest
	case kind == tableservice.Unauthenticated, errors.Is(err, auth.ErrSessionEnded):
		return http.StatusUnauthorized
	case kind == tableservice.Denied, errors.Is(err, sqlserver.ErrReadOnly):
		return http.StatusForbidden
	case kind == tableservice.NotFound:
		return http.StatusNotFound
	case kind == tableservice.Invalid, kind == tableservice.OutOfRange:
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

// fail answers with an error. If the answer has begun, it ends with a line that is not JSON, and the connection is cut.
func (r *request) fail(err error) {
	r.extendWriteDeadline()
	message := tableservice.Message(err)
	if errors.Is(err, context.Canceled) {
		message = "the request was interrupted, as when its node stops or rejoins its cluster; a read can be repeated, but a change may have been made"
	}
	if r.status != 0 {
		_, _ = fmt.Fprintf(r.w, "\nerror: %q\n", message) // the caller may be gone
		_ = http.NewResponseController(r.w).Flush()
		panic(http.ErrAbortHandler)
	}
	answer := httpError{status: statusOf(err), text: message}
	if own, ok := errors.AsType[*httpError](err); ok {
		answer.proxyCode = own.proxyCode
		if own.retryAfter > 0 {
			r.w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(own.retryAfter.Seconds()))))
		}
	}
	if r.isRefused(answer.status) {
		r.o.Refused(r.http, message)
	}
	answer.write(r.w, r.http)
}

// isRefused reports whether a failure is one to show with the caller's token. The errors of a read may quote rows, so of those only a
// lack of rights or quota is.
func (r *request) isRefused(status int) bool {
	if scope := r.session.TokenScope(); scope != nil && scope.Operation == auth.Read {
		return status == http.StatusUnauthorized || status == http.StatusForbidden || status == http.StatusTooManyRequests
	}
	return status != http.StatusGatewayTimeout && r.ctx.Err() == nil
}

// WriteError writes a refusal in the form that the clients of the request's route expect.
func WriteError(w http.ResponseWriter, r *http.Request, status int, message string) {
	answer := httpError{status: status, text: message}
	answer.write(w, r)
}

func (e *httpError) write(w http.ResponseWriter, r *http.Request) {
	status := e.status
	isPassing := status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable
	if isPassing && w.Header().Get("Retry-After") == "" {
		w.Header().Set("Retry-After", "1")
	}
	message := strings.ToValidUTF8(e.text, "\uFFFD")
	switch {
	case strings.HasPrefix(r.URL.Path, otlpPath):
		writeOTLPError(w, r, status, message)
	case strings.HasPrefix(r.URL.Path, proxyPath):
		write(w, status, proxyType, encode(map[string]any{"error_code": cmp.Or(e.proxyCode, proxyCode(status)), "message": message}))
	default:
		write(w, status, jsonType, encode(map[string]string{"error": message}))
	}
}
