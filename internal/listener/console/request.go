package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/auditlog"
	"github.com/tidemark-io/tidemark/internal/service/security/auth"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

const (
	requestTimeout = time.Minute
	maxBodyBytes   = 4 << 20
)

// object is a JSON object of an answer.
type object = map[string]any

// request is one call of the API. A handler that writes its own answer returns nil.
type request struct {
	console  *Console
	ctx      context.Context
	w        http.ResponseWriter
	http     *http.Request
	query    url.Values
	name     string
	session  *auth.Session
	node     *Backend
	kafka    *kgo.Client
	admin    *kadm.Client
	warnings []string
}

func (c *Console) serve(route route, w http.ResponseWriter, req *http.Request) {
	r := &request{console: c, ctx: req.Context(), w: w, http: req, query: req.URL.Query(), session: auth.FromContext(req.Context()), node: c.backend}
	r.name = r.query.Get("name")
	answer, err := r.run(route)
	code := http.StatusOK
	if err != nil {
		code, answer = statusOf(err), object{"error": err.Error()}
	} else if o, ok := answer.(object); ok && len(r.warnings) > 0 {
		o["warnings"] = r.warnings
	}
	if answer != nil {
		writeAnswer(w, code, answer)
	}
}

func writeAnswer(w http.ResponseWriter, code int, answer any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(answer) // the caller is gone
}

func (r *request) run(route route) (_ any, err error) {
	// Another site cannot see the answer to a GET, but could time it or start downloads.
	if site := r.http.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return nil, refusal(http.StatusForbidden, "requests from other sites are refused")
	}
	rightsNames := []string{r.name}
	if route.traits&namesTable != 0 {
		rightsNames = r.node.Catalog.RightsNames(r.name)
	}
	for _, name := range rightsNames {
		if err := route.authorize(r.session, name); err != nil {
			return nil, err
		}
	}
	if route.traits&unbounded == 0 {
		var cancel context.CancelFunc
		r.ctx, cancel = context.WithTimeout(r.ctx, requestTimeout)
		defer cancel()
	}
	if route.traits&readsData != 0 {
		release, err := r.admitReader(route)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	if route.traits&usesKafka != 0 {
		if r.kafka, err = r.node.kafkaClient(); err != nil {
			return nil, err
		}
		defer r.kafka.Close()
		r.admin = kadm.NewClient(r.kafka)
	}
	return route.handle(r)
}

// decode reads the body. No HTML form can send its content type.
func (r *request) decode(body any) error {
	if kind, _, _ := mime.ParseMediaType(r.http.Header.Get("Content-Type")); kind != "application/json" {
		return refusal(http.StatusUnsupportedMediaType, "the body needs Content-Type: application/json")
	}
	decoder := json.NewDecoder(http.MaxBytesReader(r.w, r.http.Body, maxBodyBytes))
	decoder.DisallowUnknownFields()
	var mistyped *json.UnmarshalTypeError
	switch err := decoder.Decode(body); {
	case errors.As(err, &mistyped):
		return invalid("%s cannot be %s", cmp.Or(mistyped.Field, "the body"), mistyped.Value)
	case err != nil:
		return invalid("the body is not valid: %v", err)
	case decoder.More():
		return invalid("the body holds more than one JSON value")
	}
	return nil
}

// number reads a query parameter that is not negative.
func (r *request) number(name string, absent, most int64) (int64, error) {
	text := r.query.Get(name)
	if text == "" {
		return absent, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > most {
		return 0, invalid("%s is a number from 0 to %d, not %q", name, most, text)
	}
	return n, nil
}

// confirmed requires a destructive call to repeat the name.
func (r *request) confirmed() error {
	if r.query.Get("confirm") != r.name {
		return invalid("this can lose data; confirm it with the name %q", r.name)
	}
	return nil
}

// audit logs an authorized action. One that can lose data is logged whatever its outcome: a browser that hangs up, or a timeout,
// hides the outcome but does not stop the action.
func (r *request) audit(action, detail string) {
	auditlog.Write(r.console.log, "console action", "action", action, "name", r.name, "detail", detail,
		"user", r.session.UserName(), "client", r.http.RemoteAddr)
}

// tolerate turns a failure into a warning: a view is needed most when a part of the cluster is down.
func (r *request) tolerate(what string, err error) {
	if err != nil && !slices.Contains(r.warnings, "some "+what+" are unavailable") {
		r.console.log.Debug("a console view is incomplete", "missing", what, "error", err)
		r.warnings = append(r.warnings, "some "+what+" are unavailable")
	}
}

func (r *request) mayDescribe(topic string) bool {
	return r.session.Allowed(auth.Describe, auth.Topic(topic))
}

func (r *request) attachment(name string) {
	r.w.Header().Set("Content-Type", "application/octet-stream")
	r.w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
}

type httpError struct {
	code int
	text string
}

func (e *httpError) Error() string { return e.text }

func refusal(code int, format string, args ...any) error {
	return &httpError{code, fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error {
	return refusal(http.StatusBadRequest, format, args...)
}

// explained prefers the broker's message to the generic text of its error code.
func explained(err error, message string) error {
	if err == nil || message == "" {
		return err
	}
	return &httpError{statusOf(err), message}
}

func statusOf(err error) int {
	var own *httpError
	var kafka *kerr.Error
	switch kind := tableservice.KindOf(err); {
	case errors.As(err, &own):
		return own.code
	case kind == tableservice.Denied:
		return http.StatusForbidden
	case errors.Is(err, kerr.UnknownTopicOrPartition), kind == tableservice.NotFound:
		return http.StatusNotFound
	case errors.Is(err, kerr.TopicAlreadyExists), kind == tableservice.Exists, kind == tableservice.Precondition:
		return http.StatusConflict
	case errors.As(err, &kafka) && !kafka.Retriable, kind == tableservice.Invalid, kind == tableservice.OutOfRange:
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}
