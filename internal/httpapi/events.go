package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/broker"
	"github.com/tidemark-io/tidemark/internal/httpapi/produce"
	"github.com/tidemark-io/tidemark/internal/ingest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// waitTimeout bounds the wait for an ingestion.
const waitTimeout = time.Minute

// postEvents answers as Tinybird's Events API does. It ignores Content-Type, which senders set to anything.
func (r *request) postEvents() error {
	name := r.query.Get("name")
	if name == "" {
		return invalid("the parameter name is missing; it names the topic")
	}
	body, err := r.readEvents(name)
	if err != nil {
		return err
	}
	headers := cloudEventHeaders(r.http.Header)
	malformed := 0
	add := func(event []byte) error {
		if !isEvent(event) && !isArrayOfEvents(event) {
			malformed++
		}
		return r.addRecord(produce.Record{Value: event, Headers: headers})
	}
	err = splitEvents(body, func(event []byte) error {
		if isArrayOfEvents(event) { // so that the answer counts each of its rows
			return eachValue(event[1:len(event)-1], add)
		}
		return add(event)
	})
	if err != nil {
		return err
	}
	return r.deliver(delivery{ingestion: ingestionOf(name, "json"), records: *r.records, id: r.identify(body), malformed: malformed})
}

// cloudEventHeaders returns the attributes of a CloudEvent in binary mode, under the names that they have in Kafka.
func cloudEventHeaders(h http.Header) (headers []batch.RecordHeader) {
	for name, values := range h {
		attribute, ok := strings.CutPrefix(name, "Ce-")
		if !ok {
			continue
		}
		value, err := url.PathUnescape(values[0])
		if err != nil {
			value = values[0]
		}
		headers = append(headers, batch.RecordHeader{Key: "ce_" + strings.ToLower(attribute), Value: []byte(value)})
	}
	slices.SortFunc(headers, func(a, b batch.RecordHeader) int { return strings.Compare(a.Key, b.Key) })
	return headers
}

// delivery is JSON events on their way to a table.
type delivery struct {
	// ingestion names the topic, and is created with it.
	ingestion *protocol.IngestionSpec
	records   []produce.Record
	id        []byte
	// malformed counts the records that are no JSON objects.
	malformed int
}

// deliver stores events, and answers the request.
func (r *request) deliver(d delivery) error {
	wait, err := r.flag("wait")
	if err != nil {
		return err
	}
	quarantined := 0
	if len(d.records) > 0 {
		if quarantined, err = r.storeEvents(d, wait); err != nil {
			return err
		}
	}
	status := http.StatusAccepted
	if wait {
		status = http.StatusOK
	}
	return r.reply(status, jsonType, fmt.Appendf(nil, `{"successful_rows":%d,"quarantined_rows":%d}`+"\n", len(d.records)-quarantined, quarantined))
}

func (r *request) flag(name string) (bool, error) {
	text := r.query.Get(name)
	if text == "" {
		return false, nil
	}
	is, err := strconv.ParseBool(text)
	if err != nil {
		return false, invalid("%s is true or false, not %.100q", name, text)
	}
	return is, nil
}

func (r *request) storeEvents(d delivery, wait bool) (quarantined int, _ error) {
	topic, err := r.openTopic(d.ingestion.Topic, d.ingestion)
	if err != nil {
		return 0, err
	}
	if wait {
		if err := r.checkIngested(topic); err != nil {
			return 0, fmt.Errorf("nothing was stored: %w", err)
		}
	}
	spans, err := r.store(topic, produce.AnyPartition, d.records, d.id)
	if err != nil || !wait {
		return d.malformed, err
	}
	return r.awaitRows(topic, spans, d.malformed)
}

// checkIngested returns an error unless new records of a topic will become rows.
func (r *request) checkIngested(topic *broker.Topic) error {
	if !r.o.Ingestions.HasIngestion(topic.ID) {
		ctx, cancel := context.WithTimeout(r.ctx, createTimeout)
		defer cancel()
		if err := r.o.Meta.CatchUp(ctx); err != nil { // another node may have just created one
			return err
		}
	}
	if !r.o.Ingestions.HasIngestion(topic.ID) {
		return refusal(http.StatusConflict, "no ingestion reads topic %q; run 'tidemark ingest create %[1]s', resume one that fails, or leave out wait", topic.Name)
	}
	return r.o.Ingestions.CheckRunning(topic.ID)
}

// awaitRows fails with a status that senders do not retry, since the events are stored.
func (r *request) awaitRows(topic *broker.Topic, stored []produce.Span, malformed int) (quarantined int, _ error) {
	spans := make([]ingest.Span, len(stored))
	for i, span := range stored {
		spans[i] = ingest.Span(span)
	}
	ctx, cancel := context.WithTimeout(r.ctx, waitTimeout)
	defer cancel()
	rejected, err := r.o.Ingestions.Await(ctx, topic.ID, spans)
	if err != nil {
		return 0, refusal(http.StatusGatewayTimeout, "the events are durable in the topic, but not yet in the table: %v", err)
	}
	return max(rejected, malformed), nil
}
