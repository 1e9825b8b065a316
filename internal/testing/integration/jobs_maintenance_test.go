package integration

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch/arrowtest"
	"github.com/tidemark-io/tidemark/internal/format/kafkaext/jobapi"
	"github.com/tidemark-io/tidemark/internal/node"
	"github.com/tidemark-io/tidemark/internal/testing/simulation"
	"github.com/tidemark-io/tidemark/tableclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
	"github.com/tidemark-io/tidemark/vfs"
	"github.com/tidemark-io/tidemark/vfs/faultfs"
)

func TestJobs_MaintenanceThatKeepsFailingShowsInTheListTheMetricAndReadiness(t *testing.T) {
	puts := []faultfs.Kind{faultfs.OpLink, faultfs.OpRename}
	for kind, c := range map[string]struct {
		name, path string
		calls      []faultfs.Kind
	}{
		"snapshot":   {"default.keyed", "/kv/", puts},
		"retention":  {"default.keyed", "/kv/", puts},
		"upload":     {"node-1", "/DEFAULT/", puts},
		"compaction": {"default.keyed", "/DEFAULT/", []faultfs.Kind{faultfs.OpReadAt}},
		"gc":         {"node-1", "/DEFAULT/", []faultfs.Kind{faultfs.OpRemove}},
	} {
		t.Run(kind, func(t *testing.T) {
			simulation.Run(t, func(t *testing.T) {
				r := newIngestRig(t, 1)
				r.Stop()
				disk := faultfs.New(r.FS, nil)
				r.Wrap = func(vfs.FS) vfs.FS { return disk }
				r.start()
				schema := arrowtest.Schema("k int64")
				r.must(r.tables.CreateTable(r.ctx, "keyed", schema, protocol.Options{PrimaryKey: []string{"k"}, RetentionMs: 900_000}))
				metric := func(count int) string { return fmt.Sprintf(`tidemark_jobs{kind=%q,state="failing"} %d`, kind, count) }
				write := func() {
					w, err := r.tables.NewWriter(r.ctx, "keyed", tableclient.WriterOptions{})
					require.NoError(t, err)
					require.NoError(t, w.Write(arrowtest.Rows(t, schema, fmt.Sprintf("[%d]", time.Now().Unix()))))
					require.NoError(t, w.Close())
					<-time.After(3 * time.Minute)
				}
				writeUntil := func(sample string) {
					for step := 0; !strings.Contains(r.metrics(), sample); step++ {
						require.Less(t, step, 60, sample)
						write()
					}
				}

				write()
				write() // a bucket that is needed again stays open
				isAffected := func(op faultfs.Op) bool {
					return slices.Contains(c.calls, op.Kind) && strings.Contains(op.String(), c.path)
				}
				disk.SetInjector(faultfs.When(isAffected, faultfs.Always(faultfs.Fault{Err: syscall.EIO})))
				writeUntil(metric(1))
				awaitJobs(r.ctx, t, r.kafka, jobapi.Request{ProblemsOnly: true}, fmt.Sprintf(`(?s:.*)%s %s failing - .*input/output error(?s:.*)`, kind, c.name))
				require.Regexp(t, "background work keeps failing .*"+kind, r.readiness())

				disk.SetInjector(nil)
				writeUntil(metric(0))
				require.NotContains(t, r.readiness(), kind)
			})
		})
	}
}

func TestJobs_AnUploadThatIsDeniedShowsAlthoughItEndsTheEngine(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		r := newIngestRig(t, 1, func(c *node.Config) { c.TopicDefaults = map[string]string{"tidemark.storage": "object"} })
		r.Stop()
		isUpload := func(op faultfs.Op) bool {
			return op.Kind == faultfs.OpLink && strings.Contains(op.String(), "/DEFAULT/")
		}
		disk := faultfs.New(r.FS, faultfs.When(isUpload, faultfs.Always(faultfs.Fault{Err: syscall.EACCES})))
		r.Wrap = func(vfs.FS) vfs.FS { return disk }
		r.start()
		r.produce(0, "a")
		<-time.After(15 * time.Minute)
		awaitJobs(r.ctx, t, r.kafka, jobapi.Request{ProblemsOnly: true}, `(?s:.*)upload node-1 failing - recovered rows .*permission denied(?s:.*)`)
		disk.SetInjector(nil)
		r.produce(0, "b")
		require.NotContains(t, r.readiness(), "upload")
	})
}

func TestJobs_AFollowerThatCannotCompactOrEraseIsListedByTheOtherNodes(t *testing.T) {
	simulation.Run(t, func(t *testing.T) {
		c := newCluster(t, 2)
		for _, m := range c.machines {
			m.Config.Cluster.SessionTimeout = time.Minute
		}
		isRewrite := func(op faultfs.Op) bool { return op.Kind == faultfs.OpCreate && strings.Contains(op.Name, ".cleaned") }
		disk := faultfs.New(c.node(2).FS, faultfs.When(isRewrite, faultfs.Always(faultfs.Fault{Err: syscall.EACCES})))
		c.node(2).Wrap = func(vfs.FS) vfs.FS { return disk }
		c.start(1, 2)
		c.create("prices", map[string]string{"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}, []int32{1, 2})
		c.create("visits", nil, []int32{1, 2})
		client := c.client()
		for _, topic := range []string{"prices", "visits", "prices", "visits", "prices"} {
			require.NoError(t, client.ProduceSync(c.ctx, &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte("v")}).FirstErr())
			<-time.After(time.Second)
		}
		deleted, err := c.admin().DeleteRecords(c.ctx, kadm.Offsets{"visits": {0: {Topic: "visits", At: 1}}})
		require.NoError(t, errors.Join(err, deleted.Error()))
		problems := func() (found []string) {
			resp, err := jobapi.Call(t.Context(), client.Broker(1), jobapi.Request{ProblemsOnly: true})
			require.NoError(t, err)
			for _, job := range resp.List.FailingMaintenance() {
				require.Contains(t, job.Reason, "permission denied")
				found = append(found, fmt.Sprint(job.Kind, " ", job.Name, " ", job.Node))
			}
			return found
		}
		<-time.After(16 * time.Minute)
		require.Equal(t, []string{"compaction prices 2", "retention visits 2"}, problems())
		disk.SetInjector(nil)
		<-time.After(21 * time.Minute)
		require.Empty(t, problems())
	})
}

// readiness returns what `tidemark doctor` reads.
func (r *ingestRig) readiness() string {
	resp, err := http.Get("http://" + r.HTTPAddr() + "/readyz")
	require.NoError(r.t, err)
	body, err := io.ReadAll(resp.Body)
	require.NoError(r.t, errors.Join(err, resp.Body.Close()))
	return string(body)
}
