package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/tidemark-io/tidemark/internal/job/ingest"
	"github.com/tidemark-io/tidemark/internal/job/ingest/convert"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/produce"
	"github.com/tidemark-io/tidemark/internal/service/backend"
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
	headers, err := cloudEventHeaders(r.http.Header)
	if err != nil {
		return err
	}
	if len(body) == 0 && r.http.Header.Get("Ce-Type") != "" { // a CloudEvent needs no data
		body = []byte("{}")
	}
	d := delivery{ingestion: ingestionOf(name, "json"), id: r.identify(body)}
	err = eachEvent(body, func(event []byte, isValid bool) error {
		if !isValid {
			d.malformed = append(d.malformed, len(*r.records))
		}
		return r.addRecord(produce.Record{Value: event, Headers: headers})
	})
	if err != nil {
		return err
	}
	d.records = *r.records
	return r.deliver(d)
}

// checkReadable refuses a request of which no event can become a row. A topic without an ingestion, or with a raw one, takes any text.
func (r *request) checkReadable(d delivery) error {
	formats := []string{d.ingestion.Format}
	if topic, isPending := r.server.findTopic(d.ingestion.Topic); topic != nil && !isPending {
		formats = r.o.Ingestions.Waits.Formats(topic.ID)
	}
	readsJSON := func(format string) bool { return format != protocol.FormatOTLP }
	switch {
	case len(formats) == 0 || slices.Contains(formats, protocol.FormatRaw):
	case len(d.malformed) == len(d.records):
		return invalid("nothing was stored: the body has no valid JSON object in UTF-8")
	case !slices.ContainsFunc(formats, readsJSON) && !isExport(d.records[0].Value):
		return refusal(http.StatusConflict, "nothing was stored: the ingestion of topic %q reads only OTLP; send events to another topic", d.ingestion.Topic)
	}
	return nil
}

// delivery is JSON events on their way to a table.
type delivery struct {
	// ingestion names the topic, and is created with it.
	ingestion *protocol.IngestionSpec
	records   []produce.Record
	id        []byte
	// malformed has the indexes of the records that are no JSON objects.
	malformed []int
}

// counts is the answer to a delivery.
type counts struct {
	Successful  int `json:"successful_rows"`
	Quarantined int `json:"quarantined_rows"`
	// WithRest counts those of the successful rows that have a value in _rest.
	WithRest  int64    `json:"rows_with_rest,omitempty"`
	RestPaths []string `json:"rest_paths,omitempty"`
}

func (d delivery) countsOf(outcome ingest.Outcome) counts {
	c := counts{Quarantined: len(outcome.Rejected), WithRest: outcome.WithRest}
	for _, index := range d.malformed {
		if !outcome.Rejected[index] { // null is in no errors table
			c.Quarantined++
		}
	}
	c.Successful = len(d.records) - c.Quarantined
	for _, p := range outcome.RestPaths {
		c.RestPaths = append(c.RestPaths, p.Path)
	}
	return c
}

// deliver stores events, and answers the request.
func (r *request) deliver(d delivery) error {
	wait, err := r.flag("wait")
	if err != nil {
		return err
	}
	var outcome ingest.Outcome
	if len(d.records) > 0 {
		if outcome, err = r.storeEvents(d, wait); err != nil {
			return err
		}
	}
	status := http.StatusAccepted
	if wait {
		status = http.StatusOK
	}
	return r.reply(status, jsonType, encode(d.countsOf(outcome)))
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

// storeEvents has an outcome only if it waits.
func (r *request) storeEvents(d delivery, wait bool) (none ingest.Outcome, _ error) {
	if err := r.checkReadable(d); err != nil {
		return none, err
	}
	topic, err := r.openTopic(d.ingestion.Topic, d.ingestion)
	if err != nil {
		return none, err
	}
	if err := r.checkIngested(topic, wait); err != nil {
		return none, err
	}
	spans, err := r.store(topic, produce.AnyPartition, d.records, d.id)
	if err != nil || !wait {
		return none, err
	}
	return r.awaitRows(topic, spans, d.records)
}

// checkIngested returns an error unless new records of a topic will become rows, or the sender does not ask for that.
func (r *request) checkIngested(topic *backend.Topic, wait bool) error {
	allowsNoTable, err := r.flag("allow_no_table")
	if err != nil || (allowsNoTable && !wait) {
		return err
	}
	if len(r.o.Ingestions.Waits.Formats(topic.ID)) == 0 {
		ctx, cancel := context.WithTimeout(r.ctx, createTimeout)
		defer cancel()
		if err := r.o.Meta.CatchUp(ctx); err != nil { // another node may have just created one
			return fmt.Errorf("nothing was stored: %w", err)
		}
	}
	if len(r.o.Ingestions.Waits.Formats(topic.ID)) == 0 {
		return refusal(http.StatusConflict, "nothing was stored: no ingestion reads topic %q; run 'tidemark ingest create %[1]s', "+
			"or to store only records, send allow_no_table=true without wait", topic.Name)
	}
	if !wait {
		return nil
	}
	if err := r.o.Ingestions.Waits.CheckRunning(topic.ID); err != nil {
		return fmt.Errorf("nothing was stored: %w", err)
	}
	return nil
}

// awaitRows fails with a status that senders do not retry, since the events are stored.
func (r *request) awaitRows(topic *backend.Topic, stored []produce.Span, records []produce.Record) (ingest.Outcome, error) {
	spans := make([]ingest.Span, len(stored))
	for i, span := range stored {
		spans[i] = ingest.Span(span)
	}
	ctx, cancel := context.WithTimeout(r.ctx, waitTimeout)
	defer cancel()
	now := r.o.Now().UnixMilli()
	outcome, err := r.o.Ingestions.Waits.Await(ctx, topic.ID, spans, func(index int) convert.Record {
		sent := records[index]
		return convert.Record{Timestamp: now, Key: sent.Key, Value: sent.Value, Headers: sent.Headers}
	})
	if err != nil {
		return outcome, refusal(http.StatusGatewayTimeout, "the events are durable in the topic, but not yet in the table: %v", err)
	}
	return outcome, nil
}
