// Package schemacheck checks produced records against the subjects of their topic.
package schemacheck

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/format/inflate"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/listener/broker"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

const (
	// maxRecordBytes bounds a compressed record, which must be whole in memory to be checked.
	maxRecordBytes = 16 << 20
	// maxNamed is after how many bad records the rest of a batch is not looked at.
	maxNamed = 16
)

// decoders keep compiled schemas from one batch to the next.
type decoders struct{ keys, values *decode.Decoder }

// New returns the check, which is safe for concurrent use.
func New(source schema.Source) broker.SchemaCheck {
	pool := sync.Pool{New: func() any {
		return &decoders{decode.New(source, decode.Options{Key: true}), decode.New(source, decode.Options{})}
	}}
	return func(ctx context.Context, topic *backend.Topic, b batch.Batch) error {
		d := pool.Get().(*decoders)
		err := d.check(ctx, topic, b)
		pool.Put(d) // not after a panic, which may leave half a row behind
		return err
	}
}

func (d *decoders) check(ctx context.Context, topic *backend.Topic, b batch.Batch) error {
	d.keys.Forget()
	d.values.Forget()
	err := d.checkWithin(ctx, topic, b, inflate.Limits(b, maxRecordBytes))
	if !inflate.Exceeded(err) {
		return err
	}
	if err := inflate.Acquire(ctx); err != nil {
		return err
	}
	defer inflate.Release()
	return d.checkWithin(ctx, topic, b, batch.Limits{MaxRecordBytes: maxRecordBytes, MaxDecompressedBytes: batch.DefaultMaxDecompressedBytes})
}

func (d *decoders) checkWithin(ctx context.Context, topic *backend.Topic, b batch.Batch, limits batch.Limits) error {
	keySubject, valueSubject := topic.Name+"-key", topic.Name+"-value"
	var named []batch.RecordError
	records := b.Records(limits)
	defer records.Close()
	for index := int32(0); len(named) < maxNamed && records.Next(); index++ {
		r := records.Record()
		var err error
		part, subject := "key", keySubject
		if topic.Config.KeySchemaValidation {
			err = d.keys.Check(ctx, subject, decode.Record{Data: r.Key, Headers: r.Headers})
		}
		if topic.Config.ValueSchemaValidation && err == nil {
			part, subject = "value", valueSubject
			err = d.values.Check(ctx, subject, decode.Record{Data: r.Value, Headers: r.Headers})
		}
		if errors.Is(err, decode.ErrRegistry) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		default:
		}
		if err != nil {
			message := fmt.Sprintf("the %s of record %d of the batch is not valid for subject %q: %v", part, index, subject, err)
			named = append(named, batch.RecordError{Index: index, Message: message})
		}
	}
	switch err := records.Err(); {
	case len(named) > 0:
		return &batch.ValidationError{Kind: batch.InvalidRecord, RecordErrors: named, Err: errors.New(named[0].Message)}
	case inflate.Exceeded(err):
		return &batch.ValidationError{Kind: batch.TooLarge, Err: err}
	case err != nil:
		return &batch.ValidationError{Kind: batch.InvalidRecord, Err: err}
	}
	return nil
}
