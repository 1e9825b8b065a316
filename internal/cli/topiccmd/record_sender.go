package topiccmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/base/kgorefusal"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// sender writes records and accounts for each of them.
type sender struct {
	kc       *kgo.Client
	maxBytes int
	refusals *kgorefusal.Refusals

	sending sync.Mutex // held while a record is handed to the client

	mu                          sync.Mutex
	sent, acknowledged, refused int64
	first                       int64 // number of the earliest record that failed
	err                         error // of that record
	// invalid counts, by partition, the records that failed with INVALID_RECORD. The first of them were in the refused batch.
	invalid map[int32]int32
	culprit error // of the first record that the server named
}

// sendAll writes records until the input ends or fails, a record is refused, or ctx ends. In every case it then waits for the
// outcome of what it has sent; once ctx has ended, for a limited time.
func (s *sender) sendAll(ctx context.Context, records iter.Seq2[inputRecord, error]) error {
	delivery, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	defer context.AfterFunc(ctx, func() {
		if errors.Is(context.Cause(ctx), kerr.SaslAuthenticationFailed) {
			abandon() // nothing more can be delivered
			return
		}
		time.AfterFunc(kclient.RequestTimeout, abandon)
	})()
	reading, stop := context.WithCancelCause(ctx)
	go func() { // not waited for: a read of standard input cannot be interrupted
		defer stop(io.EOF)
		for r, err := range records {
			if err != nil {
				stop(fmt.Errorf("%s: %w", r.origin(), err))
				return
			}
			if !s.send(reading, delivery, r, stop) {
				return
			}
		}
	}()
	<-reading.Done()
	s.sending.Lock()
	defer s.sending.Unlock()
	unflushed := s.kc.Flush(delivery)
	stopped := context.Cause(reading)
	if stopped == io.EOF {
		stopped = nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.culprit, s.err, stopped, unflushed)
}

// send hands a record to the client, unless reading has ended.
func (s *sender) send(reading, delivery context.Context, r inputRecord, stop func(error)) bool {
	s.sending.Lock()
	defer s.sending.Unlock()
	if reading.Err() != nil {
		return false
	}
	s.mu.Lock()
	s.sent++
	number := s.sent
	s.mu.Unlock()
	large := batchSize(r.Record) > s.maxBytes
	var settled chan struct{}
	if large {
		settled = make(chan struct{})
	}
	s.kc.Produce(delivery, r.Record, func(record *kgo.Record, err error) {
		if errors.Is(err, kerr.InvalidRecord) {
			err = s.explainInvalid(r, record.Partition)
		}
		if err != nil {
			err = fmt.Errorf("%s: %w", r.origin(), s.explain(err, large))
			stop(err)
		}
		s.settle(number, err)
		if large {
			close(settled)
		}
	})
	if large { // the client will probably refuse it, and nothing may then follow
		select {
		case <-settled:
		case <-reading.Done():
		}
	}
	return true
}

func (s *sender) settle(number int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.acknowledged++
		return
	}
	s.refused++
	if s.err == nil || number < s.first {
		s.first, s.err = number, err
	}
}

// batchSize is an upper bound of the size of a batch with only this record.
func batchSize(r *kgo.Record) int {
	const batchOverhead, headerOverhead = 100, 10
	size := batchOverhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverhead + len(h.Key) + len(h.Value)
	}
	return size
}

// explain names the limit that a record hit: the client reports its own with the server's error code.
func (s *sender) explain(err error, large bool) error {
	switch {
	case errors.Is(err, kerr.PolicyViolation): // the client drops the server's message
		return fmt.Errorf("%w A mirrored topic is read-only until it is promoted; see 'tidemark mirror list'", err)
	case !errors.Is(err, kerr.MessageTooLarge):
		return err
	case large:
		return errTooLarge(s.maxBytes)
	}
	return errors.New("its batch is larger than the topic's max.message.bytes; raise that, or make batches smaller with --max-bytes " +
		"(MESSAGE_TOO_LARGE)")
}

// explainInvalid gives the server's reason for a record of a refused batch, and notes the record if that is the one to blame.
func (s *sender) explainInvalid(r inputRecord, partition int32) error {
	refusal, _ := s.refusals.First(partition)
	if refusal.Message == "" {
		return errors.New("the server refused its batch; on a compacted topic every record needs a key (INVALID_RECORD)")
	}
	err := fmt.Errorf("the server refused its batch: %s (INVALID_RECORD)", render.Text(refusal.Message))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.culprit == nil && s.invalid[partition] == refusal.Record {
		s.culprit = fmt.Errorf("%s: %w", r.origin(), err)
	}
	s.invalid[partition]++
	return err
}

func errTooLarge(maxBytes int) error {
	return fmt.Errorf("the record does not fit into --max-bytes, which is %d; raise that, and the topic's max.message.bytes if need be", maxBytes)
}

// summary says what became of the records that were sent.
func (s *sender) summary() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	text := render.Plural(s.acknowledged, "record") + " acknowledged"
	if later := s.acknowledged - (s.first - 1); s.refused > 0 && later > 0 {
		text += fmt.Sprintf(" (%s after the first that failed)", render.Count(later))
	}
	if s.refused > 0 {
		text += fmt.Sprintf(", %s failed", render.Count(s.refused))
	}
	if unknown := s.sent - s.acknowledged - s.refused; unknown > 0 {
		text += fmt.Sprintf(", %s unanswered and possibly written", render.Count(unknown))
	}
	return text
}
