package tableservice

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/tidemark-io/tidemark/internal/format/table/flightrpc"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/streamhost"
	"github.com/tidemark-io/tidemark/internal/service/table/tablethost"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const (
	// uploadedKind makes list_offsets return the high watermark once the data store has the rows below it. Nodes use it.
	uploadedKind = "uploaded"
	// concurrentUploads is how many buckets are asked at once. Those of one node share an upload.
	concurrentUploads = 64
)

// EnsureInDataStore returns when the rows that some tables had acknowledged before the call would survive the loss of the WAL store.
// Call it before they take the place of other rows. Without a WAL store it does nothing.
func (s *Buckets) EnsureInDataStore(ctx context.Context, tables ...meta.TableID) error {
	if _, mayHaveOne := s.meta.View().Get(meta.WALStoreKey); !mayHaveOne { // attaching one uploads every row
		return nil
	}
	if err := s.meta.CatchUp(ctx); err != nil {
		return err
	}
	view := s.meta.View()
	record, err := streamhost.WALRecordOf(view)
	if err != nil || !record.IsSeparate() {
		return err
	}
	calls, ctx := errgroup.WithContext(ctx)
	calls.SetLimit(concurrentUploads)
	for _, id := range tables {
		table, exists := view.TableByID(id)
		if !exists {
			continue
		}
		for p := range table.Partitions() {
			for number, b := range p.Buckets() {
				if stream, _ := view.Stream(b.Stream); stream.Opened { // closing a stream uploads it
					calls.Go(func() error {
						return s.uploadAtLeader(ctx, meta.BucketID{Table: id, Partition: p.ID, Bucket: number})
					})
				}
			}
		}
	}
	if err := calls.Wait(); err != nil {
		return fmt.Errorf("uploading the rows of the WAL store: %w", err)
	}
	return nil
}

func (s *Buckets) uploadAtLeader(ctx context.Context, id meta.BucketID) error {
	body := flightrpc.ListOffsets{Bucket: WireBucket(id), Spec: flightrpc.OffsetSpec{Kind: uploadedKind}}
	_, err := callLeader(ctx, s.nodes, body.Bucket, flightrpc.ActionListOffsets, body, s.ListOffsets)
	if _, exists := s.meta.View().Bucket(id); !exists || errors.Is(err, tablecatalog.ErrNotFound) {
		return nil
	}
	return err
}

// upload is [uploadedKind] for a bucket that this node leads.
func (s *Buckets) upload(ctx context.Context, b protocol.Bucket) (end int64, err error) {
	source := &bucketSource{buckets: s, id: bucketID(b)}
	err = source.use(ctx, func(open *tablethost.Bucket) error {
		end = open.Log.HighWatermark()
		return open.Log.EnsureInDataStore(ctx, end)
	})
	return end, s.nodes.redirect(b, err)
}
