package httpapi

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"net/http"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/produce"
	"github.com/tidemark-io/tidemark/internal/listener/httpapi/webhook"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// deliveryColumn is where an ingestion puts a record's key.
	deliveryColumn = "_key"
	gitHubHeader   = "X-GitHub-Event"
)

// webhookIngestion keeps the first record of each delivery.
func webhookIngestion(topic, sender string) *protocol.IngestionSpec {
	spec := ingestionOf(topic, "json")
	spec.Include = []string{"key", "timestamp"}
	if sender == protocol.WebhookGitHub {
		spec.Include = append(spec.Include, "headers")
	}
	spec.Schema.Schema = arrow.NewSchema([]arrow.Field{{Name: deliveryColumn, Type: arrow.BinaryTypes.String}}, nil)
	spec.Options.PrimaryKey = []string{deliveryColumn}
	spec.Options.Merge = protocol.MergeFirst
	return spec
}

// postWebhook takes the topic, the sender and its secrets from the token.
func (r *request) postWebhook() error {
	scope := r.session.TokenScope()
	if scope == nil || scope.Sender == "" {
		return refusal(http.StatusForbidden, "this route needs ?token= with a token of 'tidemark token create --webhook'")
	}
	topic := scope.Names[0]
	body, err := r.readFor(topic)
	if err != nil {
		return err
	}
	event, err := webhook.Verify(scope.Sender, scope.Secrets, r.http.Header, body, r.o.Now())
	if errors.Is(err, webhook.ErrSignature) {
		return refusal(http.StatusForbidden, "%v", err)
	}
	if err != nil {
		return invalid("%v", err)
	}
	// Of the rows of an array, which would share one key, the table would keep only the first.
	if !isEvent(bytes.Trim(event.Payload, jsonSpace)) || !utf8.ValidString(event.ID) {
		return invalid("a delivery is one JSON object, and its id is text")
	}
	record := produce.Record{Key: []byte(event.ID), Value: event.Payload}
	if event.Type != "" {
		record.Headers = []batch.RecordHeader{{Key: gitHubHeader, Value: []byte(event.Type)}}
	}
	if err := r.addRecord(record); err != nil {
		return err
	}
	d := delivery{ingestion: webhookIngestion(topic, scope.Sender), records: *r.records}
	opened, err := r.openTopic(topic, d.ingestion)
	if err != nil {
		return err
	}
	if r.o.Ingestions.Waits.CountsRepeats(opened.ID) { // the log can at least find the early retries
		id := sha256.Sum256([]byte("webhook " + scope.Sender + " " + event.ID))
		d.id = id[:]
	}
	return r.deliver(d)
}
