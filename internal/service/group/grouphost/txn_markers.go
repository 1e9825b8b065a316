package grouphost

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/base/backoff"
	"github.com/tidemark-io/tidemark/internal/engine/group/runner"
	"github.com/tidemark-io/tidemark/internal/engine/group/txn"
	"github.com/tidemark-io/tidemark/internal/engine/partition"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext"
	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

const (
	attemptTimeout = 15 * time.Second // longer than the receiver works on a WriteTxnMarkers request
	firstBackoff   = 10 * time.Millisecond
	maxBackoff     = 500 * time.Millisecond
	warnEvery      = 60 // attempts
)

// deliverMarkers retries until the marker is durable in every partition that still exists, or ctx ends.
func (h *TxnHost) deliverMarkers(ctx context.Context, id string, m partition.Marker, partitions []txn.Partition) error {
	retry := backoff.Policy{Min: firstBackoff, Max: maxBackoff}
	for attempt := 1; ctx.Err() == nil; attempt++ {
		var cause error
		partitions, cause = h.attemptMarkers(ctx, id, m, partitions)
		if len(partitions) == 0 {
			return nil
		}
		h.metrics.MarkerRetries.Add(float64(len(partitions)))
		if attempt%warnEvery == 0 {
			h.options.Env.Log.Warn("transaction markers cannot be written; retrying", "transactional_id", id, "partitions", len(partitions), "error", cause)
		}
		_ = backoff.Sleep(ctx, retry.Delay(attempt-1))
	}
	return context.Cause(ctx)
}

// attemptMarkers sends the marker to all leaders at once. It returns the partitions to retry, and the error of one.
func (h *TxnHost) attemptMarkers(ctx context.Context, id string, m partition.Marker, partitions []txn.Partition,
) (failed []txn.Partition, cause error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	byLeader := map[int32][]txn.Partition{}
	for _, p := range partitions {
		_, located, _ := h.options.Locate(p.Topic, p.Partition)
		byLeader[located.Leader] = append(byLeader[located.Leader], p)
	}
	var mu sync.Mutex
	send := func(leader int32) {
		partitions := byLeader[leader]
		errs := h.sendMarkers(ctx, leader, id, m, partitions)
		mu.Lock()
		defer mu.Unlock()
		for i, err := range errs {
			// A newer epoch in the partition means that an earlier attempt or an administrator has ended the transaction.
			if err != nil && !errors.Is(err, partition.ErrInvalidProducerEpoch) && !errors.Is(err, kerr.InvalidProducerEpoch) {
				failed, cause = append(failed, partitions[i]), fmt.Errorf("%s-%d: %w", partitions[i].Topic, partitions[i].Partition, err)
			}
		}
	}
	var others sync.WaitGroup
	for leader := range byLeader {
		if leader != h.options.Env.NodeID {
			others.Go(func() { send(leader) })
		}
	}
	send(h.options.Env.NodeID)
	others.Wait()
	return failed, cause
}

func (h *TxnHost) sendMarkers(ctx context.Context, leader int32, id string, m partition.Marker, partitions []txn.Partition) []error {
	switch {
	case leader == h.options.Env.NodeID:
		return h.WriteMarkers(ctx, m, partitions)
	case leader >= 0:
		return h.requestMarkers(ctx, leader, id, m, partitions)
	}
	// Only current metadata tells a deleted topic, which needs no marker, from one that this node has not heard of yet.
	errs := slices.Repeat([]error{h.options.SyncMetadata(ctx)}, len(partitions))
	for i, p := range partitions {
		if _, _, err := h.options.Locate(p.Topic, p.Partition); err == nil {
			errs[i] = kerr.LeaderNotAvailable
		}
	}
	return errs
}

func (h *TxnHost) requestMarkers(ctx context.Context, node int32, id string, m partition.Marker, partitions []txn.Partition) []error {
	marker := kmsg.WriteTxnMarkersRequestMarker{
		ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, Committed: m.Commit, CoordinatorEpoch: m.CoordinatorEpoch,
	}
	if m.EpochBumped {
		marker.TransactionVersion = 2
	}
	if m.OpenedBelow > 0 {
		marker.UnknownTags.Set(kafkaext.OpenedBelowTag, binary.AppendVarint(nil, m.OpenedBelow))
	}
	txn.ByTopic(partitions, func(topic string, indexes []int32) {
		marker.Topics = append(marker.Topics, kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: topic, Partitions: indexes})
	})
	req := &kmsg.WriteTxnMarkersRequest{Version: 2, Markers: []kmsg.WriteTxnMarkersRequestMarker{marker}}
	resp, err := h.options.Request(ctx, node, req)
	if err != nil {
		if !m.EpochBumped && m.OpenedBelow == 0 { // a leader refuses the late copy of any other marker by its producer epoch or offset
			h.unanswered.add(h.partitionOf(id), m.CoordinatorEpoch, id)
		}
		return slices.Repeat([]error{err}, len(partitions))
	}
	var errs []error // nodes answer in the order of the request
	for _, result := range resp.(*kmsg.WriteTxnMarkersResponse).Markers {
		for _, t := range result.Topics {
			for _, p := range t.Partitions {
				errs = append(errs, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	}
	if len(errs) != len(partitions) {
		return slices.Repeat([]error{fmt.Errorf("node %d answered for %d of %d partitions", node, len(errs), len(partitions))}, len(partitions))
	}
	return errs
}

// WriteMarkers implements backend.Transactions. All are appended before any is waited for, so they share a sync.
func (h *TxnHost) WriteMarkers(ctx context.Context, m partition.Marker, partitions []txn.Partition) []error {
	errs := make([]error, len(partitions))
	waits := make([]func(context.Context) error, len(partitions))
	for i, p := range partitions {
		waits[i], errs[i] = h.appendMarker(ctx, m, p)
	}
	for i, wait := range waits {
		if wait != nil {
			errs[i] = wait(ctx)
		}
	}
	return errs
}

func (h *TxnHost) appendMarker(ctx context.Context, m partition.Marker, p txn.Partition) (wait func(context.Context) error, err error) {
	if m.ProducerID < 0 || m.ProducerEpoch < 0 {
		return nil, fmt.Errorf("%w: a marker needs a producer id and epoch", partition.ErrInvalidArgument)
	}
	log, epoch, err := h.options.Lead(p.Topic, p.Partition)
	switch {
	case err != nil:
		return nil, err
	case log.Config().Storage == topicconfig.StorageChangelog: // it is read-only, and has refused the transaction's records
		return nil, nil
	case p.Topic == h.options.Offsets.Name:
		call := h.options.Groups.EndTransaction(p.Partition, runner.EndMarker(m))
		return func(ctx context.Context) error {
			err := call.Wait(ctx).Error()
			if unavailable(err) {
				return fmt.Errorf("%w: %w", backend.ErrNotLeader, err)
			}
			return err
		}, nil
	}
	appended, err := log.AppendMarker(ctx, m, epoch)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		appended.Expedite() // the producer and its consumers wait for the marker
		return appended.Wait(ctx)
	}, nil
}
