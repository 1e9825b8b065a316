package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/batch"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/schemaclient"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/decode"
	"github.com/tidemark-io/tidemark/internal/format/schema/encode"
	"github.com/tidemark-io/tidemark/internal/format/schema/protomessage"
)

// schemaFlags are the flags by which produce and consume use a schema registry.
type schemaFlags struct {
	registry            schemaclient.Flags
	subject, keySubject string
	message, keyMessage string
	decode              bool
}

func (f *schemaFlags) addToProduce(c *cobra.Command) {
	f.registry.Add(c)
	c.Flags().StringVar(&f.subject, "subject", "", "take values for JSON, and encode them with the latest schema of this `SUBJECT`")
	c.Flags().StringVar(&f.keySubject, "key-subject", "", "encode keys with the latest schema of this `SUBJECT`")
	c.Flags().StringVar(&f.message, "message", "", "the `NAME` of the values' Protobuf message (default the first that no other uses)")
	c.Flags().StringVar(&f.keyMessage, "key-message", "", "the `NAME` of the keys' Protobuf message")
}

func (f *schemaFlags) addToConsume(c *cobra.Command) {
	f.registry.Add(c)
	c.Flags().BoolVar(&f.decode, "decode", false, "print keys and values that have a schema id as JSON (default true, unless --format or --output json is given)")
	c.Flags().StringVar(&f.subject, "subject", "", "decode values that have no schema id with the latest schema of this `SUBJECT`")
	c.Flags().StringVar(&f.keySubject, "key-subject", "", "decode keys that have no schema id with the latest schema of this `SUBJECT`")
}

// encoded returns the records with their keys and values encoded as the flags say.
func (f *schemaFlags) encoded(c *cobra.Command, client *kclient.Flags, records iter.Seq2[inputRecord, error]) (iter.Seq2[inputRecord, error], error) {
	if (f.subject == "" && f.message != "") || (f.keySubject == "" && f.keyMessage != "") {
		return nil, cli.Usagef(c, "--message needs --subject, and --key-message needs --key-subject")
	}
	if f.subject == "" && f.keySubject == "" {
		return records, nil
	}
	source, err := f.registry.ForRecords(c, client)
	if err != nil {
		return nil, err
	}
	encodeKey, keyErr := newEncoder(c.Context(), source, "key", f.keySubject, f.keyMessage)
	encodeValue, valueErr := newEncoder(c.Context(), source, "value", f.subject, f.message)
	return func(yield func(inputRecord, error) bool) {
		for r, err := range records {
			if err == nil && f.subject != "" && r.file == "" && r.Value != nil && len(r.Value)+len(r.Key) == 0 {
				continue // a blank line
			}
			if err == nil {
				r.Key, err = encodeKey(r.Key)
			}
			if err == nil {
				r.Value, err = encodeValue(r.Value)
			}
			if err == nil {
				r.Headers = f.withoutSchemaIDs(r.Headers)
			}
			if !yield(r, err) || err != nil {
				return
			}
		}
	}, cmp.Or(keyErr, valueErr)
}

// withoutSchemaIDs drops the headers of copied records that would override the ids that were just written.
func (f *schemaFlags) withoutSchemaIDs(headers []kgo.RecordHeader) (kept []kgo.RecordHeader) {
	for _, h := range headers {
		if stale := (h.Key == decode.ValueHeader && f.subject != "") || (h.Key == decode.KeyHeader && f.keySubject != ""); !stale {
			kept = append(kept, h)
		}
	}
	return kept
}

func newEncoder(ctx context.Context, source schema.Source, part, subject, message string) (func([]byte) ([]byte, error), error) {
	if subject == "" {
		return func(data []byte) ([]byte, error) { return data, nil }, nil
	}
	latest, err := source.Latest(ctx, subject)
	if err != nil {
		return nil, fmt.Errorf("subject %q: %w", subject, err)
	}
	encoder, err := encode.New(latest, message)
	if err != nil {
		return nil, fmt.Errorf("subject %q: %w", subject, err)
	}
	return func(text []byte) ([]byte, error) {
		if text == nil {
			return nil, nil
		}
		data, err := encoder.Encode(text)
		if err != nil {
			return nil, fmt.Errorf("the %s %w", part, err)
		}
		return data, nil
	}, nil
}

// recordDecoder replaces keys and values by their JSON.
type recordDecoder struct {
	c            *cobra.Command
	keys, values *decode.Decoder
	// asked says that the user wants decoding. Otherwise it is only tried, as the records may have nothing to do with the registry.
	asked   bool
	off     bool
	failed  int
	learned time.Time
}

// decoding returns a function that prints as print does, after decoding as the flags say. exact says that the output is of a
// kind that programs take for the records' own bytes.
func (f *schemaFlags) decoding(c *cobra.Command, client *kclient.Flags, exact bool, print func(*kgo.Record) error) (func(*kgo.Record) error, error) {
	asked := f.decode || f.subject != "" || f.keySubject != ""
	refused := c.Flags().Changed("decode") && !f.decode
	switch {
	case refused && asked:
		return nil, cli.Usagef(c, "--decode=false excludes --subject and --key-subject")
	case refused, !asked && exact:
		return print, nil
	}
	source, err := f.registry.ForRecords(c, client)
	switch {
	case err != nil && (asked || cli.IsUsage(err)):
		return nil, err
	case err != nil: // a server need not have a registry
		return print, nil
	}
	for _, subject := range []string{f.keySubject, f.subject} {
		if subject == "" {
			continue
		}
		latest, err := source.Latest(c.Context(), subject)
		if err != nil { // the first record that needs it reports that
			continue
		}
		if guess := protomessage.DescribeGuess(latest.Protobuf); guess != "" {
			cli.Warnf(c, "%s", guess)
		}
	}
	d := &recordDecoder{
		c: c, asked: asked,
		keys:   decode.New(source, decode.Options{Key: true, Subject: f.keySubject}),
		values: decode.New(source, decode.Options{Subject: f.subject}),
	}
	return func(r *kgo.Record) error {
		decoded := *r
		if err := d.replace(&decoded); err != nil {
			return err
		}
		return print(&decoded)
	}, nil
}

func (d *recordDecoder) replace(r *kgo.Record) (err error) {
	const lookUpAgain = 5 * time.Second
	if now := time.Now(); now.Sub(d.learned) > lookUpAgain {
		d.keys.Forget()
		d.values.Forget()
		d.learned = now
	}
	var headers []batch.RecordHeader
	for _, h := range r.Headers {
		if h.Key == decode.KeyHeader || h.Key == decode.ValueHeader {
			headers = append(headers, batch.RecordHeader(h))
		}
	}
	if r.Key, err = d.text(d.keys, r, "key", decode.Record{Data: r.Key, Headers: headers}); err != nil {
		return err
	}
	r.Value, err = d.text(d.values, r, "value", decode.Record{Data: r.Value, Headers: headers})
	return err
}

// text returns the JSON of a key or value, or its bytes if it has no schema or does not fit it.
func (d *recordDecoder) text(decoder *decode.Decoder, r *kgo.Record, name string, part decode.Record) ([]byte, error) {
	const maxWarnings = 10
	if part.Data == nil || d.off {
		return part.Data, nil
	}
	text, s, err := decoder.Text(d.c.Context(), part)
	switch {
	case s == nil && err == nil, errors.Is(err, schema.ErrNotFound) && !d.asked:
	case err == nil:
		return text, nil
	case errors.Is(err, decode.ErrRegistry) && (d.asked || d.c.Context().Err() != nil):
		return nil, err
	case errors.Is(err, decode.ErrRegistry):
		d.off = true
		cli.Warnf(d.c, "records are printed as they are: %v", err)
	case d.failed < maxWarnings:
		d.failed++
		cli.Warnf(d.c, "partition %d, offset %d: the %s is printed as it is: %v", r.Partition, r.Offset, name, err)
	}
	return part.Data, nil
}
