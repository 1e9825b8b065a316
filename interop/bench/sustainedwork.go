package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/bench/figure"
)

// largeTopic is read by the consumer that is far behind, and deleted.
const largeTopic = "large"

// work sets a server to its background work. It returns when it has seen that work done, or at the end if the work has none.
type work func(ctx context.Context, end time.Time) error

func noWork(context.Context, time.Time) error { return nil }

// prepareWork writes the topic that a phase needs. A server to which the phase does not apply gets no work: Kafka comes without
// a driver for an object store, and an object topic has neither segments nor a tier.
func prepareWork(ctx context.Context, s *subject, phase string, largeBytes int64) (work, error) {
	switch phase {
	case "quiet":
		return noWork, nil
	case "rolls":
		if s.hasObjectTopics() {
			return noWork, nil
		}
		return s.rollOften, nil
	case "retention":
		return s.prepareRetention(ctx, largeBytes/4)
	case "compaction":
		return s.prepareCompaction(ctx, largeBytes/4)
	case "tier":
		if s.hasObjectTopics() || s.process == "kafka" {
			return noWork, nil
		}
		return s.prepareUploads(ctx, largeBytes/4)
	case "backlog":
		return s.readBacklog, s.fillLarge(ctx, largeBytes)
	case "deletion":
		run := func(ctx context.Context, _ time.Time) error { return deleteTopic(ctx, s.variant, largeTopic) }
		return run, s.fillLarge(ctx, largeBytes)
	}
	return nil, errors.New("there is no such phase")
}

// rollOften lets each partition of the live topic roll every 10 s, at the default rate.
func (s *subject) rollOften(ctx context.Context, end time.Time) error {
	if err := setTopic(ctx, s.variant, liveTopic, "segment.bytes", strconv.Itoa(16<<20)); err != nil {
		return err
	}
	if err := pause(ctx, time.Until(end)); err != nil {
		return err
	}
	return setTopic(ctx, s.variant, liveTopic, "segment.bytes", strconv.Itoa(1<<30))
}

func (s *subject) prepareRetention(ctx context.Context, bytes int64) (work, error) {
	const topic = "retention"
	records, err := fillBacklog(ctx, s.variant, topic, 1, bytes, recordBytes)
	return func(ctx context.Context, _ time.Time) error {
		if err := setTopic(ctx, s.variant, topic, "retention.ms", "1000"); err != nil {
			return err
		}
		return s.awaitOffset(ctx, topic, (*kadm.Client).ListStartOffsets, records/2)
	}, err
}

func (s *subject) prepareUploads(ctx context.Context, bytes int64) (work, error) {
	const topic = "tier"
	records, err := fillBacklog(ctx, s.variant, topic, 1, bytes, recordBytes)
	return func(ctx context.Context, _ time.Time) error {
		if err := setTopic(ctx, s.variant, topic, "remote.storage.enable", "true"); err != nil {
			return err
		}
		return s.awaitOffset(ctx, topic, (*kadm.Client).ListLatestRemoteOffsets, records-1)
	}, err
}

type offsetLister func(admin *kadm.Client, ctx context.Context, topics ...string) (kadm.ListedOffsets, error)

// awaitOffset waits until an offset of a topic's first partition is at least the given one.
func (s *subject) awaitOffset(ctx context.Context, topic string, list offsetLister, least int64) error {
	return administer(s.variant, func(admin *kadm.Client) error {
		return await(ctx, topic, func() (bool, error) {
			listed, err := list(admin, ctx, topic)
			return listed[topic][0].Offset >= least, errors.Join(err, pause(ctx, 200*time.Millisecond))
		})
	})
}

func (s *subject) prepareCompaction(ctx context.Context, bytes int64) (work, error) {
	const topic = "compaction"
	records, err := fillBacklog(ctx, s.variant, topic, 1, bytes, recordBytes)
	return func(ctx context.Context, _ time.Time) error {
		if err := setTopic(ctx, s.variant, topic, "cleanup.policy", "compact"); err != nil {
			return err
		}
		return await(ctx, topic, func() (bool, error) {
			found, err := s.hasGapAfter(ctx, topic, records*3/4)
			return found, errors.Join(err, pause(ctx, time.Second))
		})
	}, err
}

// hasGapAfter reports whether one of the first records from an offset on has been removed.
func (s *subject) hasGapAfter(ctx context.Context, topic string, offset int64) (bool, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.addr), kgo.FetchMaxBytes(64<<10),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}}))
	if err != nil {
		return false, err
	}
	defer client.Close()
	fetches := client.PollFetches(ctx)
	for _, r := range fetches.Records() {
		if r.Offset != offset {
			return true, nil
		}
		offset++
	}
	return false, fetches.Err()
}

// fillLarge writes the large topic once.
func (s *subject) fillLarge(ctx context.Context, bytes int64) (err error) {
	if s.largeRecords == 0 {
		s.largeRecords, err = fillBacklog(ctx, s.variant, largeTopic, coldPartitions, bytes, recordBytes)
	}
	return err
}

// readBacklog reads the large topic again and again until the end, each time with none of it in the page cache.
func (s *subject) readBacklog(ctx context.Context, end time.Time) error {
	files, err := recordFiles(s.server.DataDir(), largeTopic)
	if err != nil {
		return err
	}
	var reading time.Duration
	var records int64
	for time.Now().Before(end) {
		if err := dropFromPageCache(files); err != nil {
			return err
		}
		began := time.Now()
		if err := s.readLarge(ctx, s.largeRecords); err != nil {
			return err
		}
		reading += time.Since(began)
		records += s.largeRecords
	}
	rate := float64(records*recordBytes) / 1e6 / reading.Seconds()
	fmt.Printf("%-16s reads the backlog at %.0f MB/s\n", s.name, rate)
	figure.Add("backlog, MB/s", s.name, rate)
	return nil
}

func (s *subject) readLarge(ctx context.Context, records int64) error {
	reader, err := selfCommand(ctx, "reader", s.tlsAddr, s.authority, largeTopic, strconv.FormatInt(records, 10))
	if err != nil {
		return err
	}
	return reader.Run()
}

// warmUp lets a JVM compile the code of live traffic, and that of large fetches.
func (s *subject) warmUp(ctx context.Context, d time.Duration) error {
	end := time.Now().Add(d)
	if s.process == "kafka" {
		if err := s.readLarge(ctx, s.largeRecords); err != nil {
			return err
		}
	}
	return pause(ctx, time.Until(end))
}
