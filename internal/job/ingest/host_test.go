package ingest

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/job/jobs"
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/meta/jobrecord"
	"github.com/tidemark-io/tidemark/internal/meta/supervisor"
	"github.com/tidemark-io/tidemark/internal/meta/tablecatalog"
	"github.com/tidemark-io/tidemark/internal/service/registry/registrytest"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

func TestOnlyTheIngestionsThatAChangeTouchesAreAssignedAgain(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	s := New(Options{Meta: log})
	earlier := log.View()
	changed := func(commands ...meta.Command) map[string]jobs.Assignment {
		for _, c := range commands {
			_, err := log.Do(t.Context(), c)
			require.NoError(t, err)
		}
		assigned, err := s.Host.assignChanged(earlier, log.View())
		require.NoError(t, err)
		earlier = log.View()
		return assigned
	}
	define := func(name string, table meta.TableID) meta.Command {
		d := &definition{Name: name, Table: "db." + name, TableID: table}
		return jobrecord.Put(d.key(), d)
	}
	require.Len(t, changed(define("a", 0), define("b", 0)), 2)
	require.Empty(t, changed(meta.PutKv{Key: "unrelated"}))

	catalog := tablecatalog.New(log, tablecatalog.Options{})
	table, err := catalog.Create(t.Context(), "db.a", arrowtest.Schema("n int64"), protocol.Options{})
	require.NoError(t, err)
	byName := changed()
	require.Len(t, byName, 1)
	require.Contains(t, byName, "a")

	require.Len(t, changed(define("b", table.ID)), 1)
	require.Len(t, changed(meta.DropTable{Table: table.ID}), 2)
	require.True(t, changed(meta.DeleteKv{Key: definitionPrefix + "a"})["a"].Idle)
}

func TestUnsavedProgressStaysVisibleWhileAWorkerIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := registrytest.Log(t, meta.NewestLevel)
		s := New(Options{Meta: log})
		d := &definition{Name: "i", Source: 1, Paused: true}
		_, err := log.Do(t.Context(), jobrecord.Put(d.progressKey(), progress{}))
		require.NoError(t, err)
		var w *worker
		require.NoError(t, s.Host.workers.Supervisor.Reconcile(map[string]uint64{d.Name: d.Version}, func(_ string, job *supervisor.Job) (*worker, error) {
			w = s.Host.newWorker(d, job)
			return w, nil
		}))
		stop := func() { require.NoError(t, s.Host.workers.Close(t.Context())) }
		defer stop()
		synctest.Wait()
		paths := []protocol.RestPath{{Path: "amount", Values: 1}}
		w.tracker.update(func(p *progress) { p.RestPaths = paths })

		changed := *d
		changed.Version++
		read := &feed{reads: s.Reads, def: &changed, index: log.View().Index()}
		expect := func(when string) {
			_, wroteRest := read.misfits()
			require.True(t, wroteRest, when)
			p, err := s.progresses.of(&changed)
			require.NoError(t, err)
			require.Equal(t, paths, p.RestPaths, when)
		}
		expect("before the worker of the previous version has saved")
		restarted := changed
		restarted.Source++
		require.Nil(t, s.progresses.trackingWorker(&restarted), "a start at another place has a progress of its own")
		stop()
		expect("after its last save, for a read that began before")
	})
}

func TestAFailureThatNeedsAPersonOutlastsItsWorker(t *testing.T) {
	log := registrytest.Log(t, meta.NewestLevel)
	s := New(Options{Meta: log})
	d := &definition{Name: "i", Source: 1}
	d.Version = 7
	saved := progress{Positions: []position{{Next: 5}}, Failure: "no leader", Failed: d.Version, NeedsPerson: true}
	_, err := log.Do(t.Context(), jobrecord.Put(d.progressKey(), saved))
	require.NoError(t, err)
	w := s.Host.newWorker(d, supervisor.NewJob(supervisor.Options{}))
	_, needsPerson := w.failures()
	require.True(t, needsPerson, "before the worker runs")
	w.tracker.load(saved)
	w.tracker.sawEnd(0, 9)
	p, _ := w.report()
	require.Equal(t, saved, p)

	w.job.Report(supervisor.Whole, errors.New("a new failure that may pass"))
	p, _ = w.report()
	require.True(t, p.NeedsPerson)
	w.tracker.update(func(p *progress) { p.at(0).Next = 6 })
	p, _ = w.report()
	require.False(t, p.NeedsPerson)

	w.tracker.inherit(p, 2)
	w.tracker.update(func(p *progress) { p.at(0).Next = 9 })
	require.NotEmpty(t, w.tracker.inheritedFailure(), "the other partition may be the one that fails")
	w.tracker.sawEnd(1, 0)
	require.Empty(t, w.tracker.inheritedFailure())
}
