package lakehost

import (
	"context"
	"encoding/json"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/table/tableservice"
)

// beginStatement commits a load, whose rows the test writes.
func (r *rig) beginStatement() {
	load := tablecatalog.Load{Staged: "default.t" + tablecatalog.LoadMark + "1", Target: r.table().ID, Rows: 2}
	var change tablecatalog.Change
	change.PutLoad(load)
	change.NoteCommit(load)
	require.NoError(r, r.node.Catalog.Commit(r.ctx, &change))
}

func (r *rig) endStatement() {
	require.NoError(r, r.node.Catalog.DropLoad(r.ctx, tablecatalog.Loads(r.node.Meta.View())[0]))
}

// interruptedLeaders calls functions, which may be nil, before its calls.
type interruptedLeaders struct {
	Leaders
	beforeEnd   func()
	beforeWrite func(meta.BucketID) error
}

func (l interruptedLeaders) HighWatermark(ctx context.Context, id meta.BucketID) (int64, error) {
	if l.beforeEnd != nil {
		l.beforeEnd()
	}
	return l.Leaders.HighWatermark(ctx, id)
}

func (l interruptedLeaders) WriteLakeAtLeader(ctx context.Context, id meta.BucketID, task json.RawMessage) (json.RawMessage, error) {
	if l.beforeWrite != nil {
		if err := l.beforeWrite(id); err != nil {
			return nil, err
		}
	}
	return l.Leaders.WriteLakeAtLeader(ctx, id, task)
}

func TestARoundWaitsForAStatementThatCommitsWhileItTakesItsEnds(t *testing.T) {
	run(t, slowOptions(), func(r *rig) {
		r.write("[1,1]")
		r.sync()
		r.host.leaders = interruptedLeaders{Leaders: r.Buckets, beforeEnd: sync.OnceFunc(func() {
			r.beginStatement()
			r.write("[1,2]")
		})}
		synced := make(chan error, 1)
		go func() { synced <- r.host.Sync(r.ctx, r.table().ID) }()
		r.pass(2 * time.Second)
		require.Equal(r, "[1,1]", r.inLake())
		r.write("[2,2]") // in a new partition
		r.endStatement()
		require.NoError(r, <-synced)
		require.Equal(r, "[1,1] [1,2] [2,2]", r.inLake())
		require.False(r, r.state().MaySplitLoad)
	})
}

func TestALongStatementHoldsUpLoadsButNotTheLake(t *testing.T) {
	run(t, slowOptions(), func(r *rig) {
		r.beginStatement()
		r.write("[1,1] [2,1]")
		r.sync()
		require.Equal(r, "[1,1] [2,1]", r.inLake())
		require.True(r, r.state().MaySplitLoad)
		_, err := r.load()
		require.Error(r, err)
		r.endStatement()
		r.mustLoad()
		require.False(r, r.state().MaySplitLoad)
	})
}

func TestACommitOfSomeBucketsIsMarkedUntilTheOthersFollow(t *testing.T) {
	run(t, slowOptions(), func(r *rig) {
		r.beginStatement()
		r.write("[1,1] [2,1]")
		r.endStatement()
		failing := allBuckets(r.table().Table)[1].id
		r.host.leaders = interruptedLeaders{Leaders: r.Buckets, beforeWrite: func(id meta.BucketID) error {
			if id == failing {
				return tableservice.Errorf(tableservice.Unavailable, "no answer")
			}
			return nil
		}}
		require.Error(r, r.host.Sync(r.ctx, r.table().ID))
		require.True(r, r.state().MaySplitLoad)
		r.host.leaders = r.Buckets
		r.sync()
		require.Equal(r, "[1,1] [2,1]", r.inLake())
		require.False(r, r.state().MaySplitLoad)
	})
}

func TestCurrentRowsThatAreCopiedDuringAStatementAreMarked(t *testing.T) {
	options := slowOptions()
	options.PartitionBy = nil
	options.PrimaryKey = []string{"n"}
	options.Buckets = 1
	run(t, options, func(r *rig) {
		r.write("[1,1]")
		interrupt := sync.OnceFunc(func() {
			r.beginStatement()
			r.write("[1,2]")
		})
		r.host.leaders = interruptedLeaders{Leaders: r.Buckets, beforeWrite: func(meta.BucketID) error {
			interrupt()
			return nil
		}}
		r.sync()
		require.Equal(r, "[1,1] [1,2]", r.inLake())
		require.True(r, r.state().MaySplitLoad)
	})
}
