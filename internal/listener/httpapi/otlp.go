package httpapi

import (
	"cmp"
	"errors"
	"mime"
	"net/http"
	"slices"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tidemark-io/tidemark/internal/format/schema/otlp"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/produce"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	otlpPath     = "/v1/"
	protobufType = "application/x-protobuf"
)

// rejectedFields has the name of a partial success's count in JSON.
var rejectedFields = map[otlp.Signal]string{otlp.Logs: "rejectedLogRecords", otlp.Traces: "rejectedSpans", otlp.Metrics: "rejectedDataPoints"}

func mediaType(r *http.Request) string {
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // a malformed one is none
	return kind
}

func exportOf(signal otlp.Signal) func(*request) error {
	return func(r *request) error { return r.postExport(signal) }
}

// postExport stores a request in Protobuf, as the Collector's exporter for Kafka does.
func (r *request) postExport(signal otlp.Signal) error {
	name := cmp.Or(r.query.Get("name"), "otel_"+signal.String())
	body, err := r.readEvents(name)
	if err != nil {
		return err
	}
	export, err := r.decodeExport(body, signal)
	if err != nil {
		return err
	}
	limit := produce.MaxRecordBytes / 2 // well within that of a new topic
	if topic, _ := r.server.findTopic(name); topic != nil {
		limit = min(limit, produce.MaxSize(topic)-new(produce.Record).Size())
	}
	rejected, err := otlp.Split(export, signal, limit, func(part []byte) error { return r.addRecord(produce.Record{Value: part}) })
	if _, isOwn := errors.AsType[*httpError](err); err != nil && !isOwn {
		return invalid("the body is not a request of OTLP: %v", err)
	}
	if err == nil && len(*r.records) > 0 {
		err = r.storeExport(name, *r.records, r.identify(body))
	}
	if err != nil {
		return err
	}
	return r.replyToExport(signal, rejected)
}

// decodeExport returns a request in Protobuf.
func (r *request) decodeExport(body []byte, signal otlp.Signal) ([]byte, error) {
	switch kind := mediaType(r.http); {
	case kind != protobufType && kind != jsonType:
		return nil, refusal(http.StatusUnsupportedMediaType, "Content-Type is %s or %s", protobufType, jsonType)
	case kind == protobufType || len(body) == 0:
		return body, nil
	}
	if err := r.memory.add(r.ctx, 2*len(body)); err != nil {
		return nil, err
	}
	export, found, err := otlp.FromJSON(body)
	if err != nil {
		return nil, invalid("the body is not a request of OTLP: %v", err)
	}
	if len(export) > 0 && found != signal {
		return nil, invalid("the body has %s; send those to %s%s", found, otlpPath, found)
	}
	return export, nil
}

func (r *request) storeExport(name string, records []produce.Record, id []byte) error {
	topic, err := r.openTopic(name, ingestionOf(name, protocol.FormatOTLP))
	if err != nil {
		return err
	}
	if err := r.checkIngested(topic, false); err != nil {
		return err
	}
	formats := r.o.Ingestions.Waits.Formats(topic.ID)
	if len(formats) > 0 && !slices.Contains(formats, protocol.FormatOTLP) && !slices.Contains(formats, protocol.FormatRaw) {
		return refusal(http.StatusConflict, "nothing was stored: the ingestion of topic %q does not read OTLP; give it --format otlp, or choose another topic with ?name=", name)
	}
	_, err = r.store(topic, produce.AnyPartition, records, id)
	return err
}

// isExport reports whether a JSON object is a request of OTLP.
func isExport(object []byte) bool {
	export, _, err := otlp.FromJSON(object)
	return err == nil && len(export) > 0
}

func (r *request) replyToExport(signal otlp.Signal, rejected otlp.Rejected) error {
	if mediaType(r.http) == protobufType {
		var response []byte
		if rejected.Rows > 0 {
			response = protowire.AppendTag(response, 1, protowire.BytesType)
			response = protowire.AppendBytes(response, numberAndText(uint64(rejected.Rows), rejected.Reason.Error()))
		}
		return r.reply(http.StatusOK, protobufType, response)
	}
	response := map[string]any{}
	if rejected.Rows > 0 {
		response["partialSuccess"] = map[string]string{rejectedFields[signal]: strconv.FormatInt(rejected.Rows, 10), "errorMessage": rejected.Reason.Error()}
	}
	return r.reply(http.StatusOK, jsonType, encode(response))
}

// numberAndText encodes a partial success or a google.rpc.Status, whose first two fields are alike.
func numberAndText(number uint64, text string) []byte {
	message := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), number)
	return protowire.AppendString(protowire.AppendTag(message, 2, protowire.BytesType), text)
}

var otlpCodes = map[int]codes.Code{
	http.StatusUnauthorized: codes.Unauthenticated, http.StatusForbidden: codes.PermissionDenied, http.StatusNotFound: codes.NotFound,
	http.StatusTooManyRequests: codes.ResourceExhausted, http.StatusServiceUnavailable: codes.Unavailable,
}

func writeOTLPError(w http.ResponseWriter, r *http.Request, status int, message string) {
	code := cmp.Or(otlpCodes[status], codes.InvalidArgument)
	if mediaType(r) == protobufType {
		write(w, status, protobufType, numberAndText(uint64(code), message))
		return
	}
	write(w, status, jsonType, encode(map[string]any{"code": uint32(code), "message": message}))
}
