//go:build peers

package deploy

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// startMonitored returns a cluster under load, with a disk topic and an object topic. Each is ingested into a table with a lake.
func startMonitored(t *testing.T) (*kubernetes, *prometheus, *load) {
	k := startKubernetes(t)
	installCRDs(t)
	k.install("monitoring.podMonitor=true", "monitoring.rules=true", "monitoring.dashboard=true")
	k.follow(blocks(t, kubernetesPage, "## Monitoring")[0])
	p := startPrometheus(t)
	k.tidemark("", "topic", "create", "orders", "--partitions=3")
	k.tidemark("", "topic", "create", "clicks", "--partitions=3", "--config=tidemark.storage=object")
	l := startLoad(t, asAdmin(t, insideAddress), "orders", "clicks")
	k.tidemark("", "ingest", "create", "orders", "--format=json", "--lake", "--lake-freshness=20s", "--wait")
	k.tidemark("", "ingest", "create", "clicks", "--format=json", "--table=latest", "--primary-key=n", "--lake", "--wait")
	return k, p, l
}

// emptyPanels returns an error that names the queries of the chart's dashboard that have no data.
func emptyPanels(t *testing.T, p *prometheus) (err error) {
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	text := run(t, "kubectl", "get", "configmap/tidemark-dashboard", `--output=jsonpath={.data.tidemark\.json}`)
	require.NoError(t, json.Unmarshal([]byte(text), &board))
	require.NotEmpty(t, board.Panels)
	variables := strings.NewReplacer("$job", "tidemark/tidemark/tidemark", "$instance", ".*", "$__rate_interval", "1m")
	for _, panel := range board.Panels {
		for _, target := range panel.Targets {
			if len(p.query(variables.Replace(target.Expr))) == 0 {
				err = errors.Join(err, fmt.Errorf("%s has no data for %s", panel.Title, target.Expr))
			}
		}
	}
	return err
}

func TestAHealthyClusterRaisesNoAlertAndFillsEveryPanel(t *testing.T) {
	k, p, l := startMonitored(t)
	await(t, 3*time.Minute, func() error { return emptyPanels(t, p) })
	k.roll(restart)
	p.awaitResult(`time() - max(process_start_time_seconds) > 60`) // the rules have seen the last restart
	require.Empty(t, p.fired(p.started))
	p.awaitQuiet()
	l.finish()
	require.Empty(t, p.fired(p.started))
}

// requireFailingRetention accepts an alert that is still pending, because its rule waits for ten minutes.
func requireFailingRetention(t *testing.T, k *kubernetes, p *prometheus) {
	p.awaitResult(`ALERTS{alertname="TidemarkJobFails", kind="retention"}`)
	for command, want := range map[string]string{"jobs": `retention +\S*keyed .*failing`, "doctor": `background work keeps failing .*retention`} {
		await(t, 5*time.Minute, func() error { // the bucket may move to another node
			failing := p.query(`tidemark_jobs{kind="retention", state="failing"} > 0`)
			if len(failing) == 0 {
				return errors.New("no node has a failing retention")
			}
			pod := filepath.Join(k.kubelet.scripts, failing[0].Metric["instance"])
			output, _ := try(t.Context(), "", pod, "/tidemark", command) // which may exit with 1 for what it finds
			if !regexp.MustCompile(want).MatchString(output) {
				return fmt.Errorf("%s says:\n%s", command, output)
			}
			return nil
		})
	}
}

func TestAStalledIngestionFailingBackgroundWorkAndASilentStoreRaiseTheirAlerts(t *testing.T) {
	k, p, l := startMonitored(t)
	k.tidemark("", "topic", "create", "visits", "--partitions=1")
	k.tidemark(`{"n": 1}`+"\n", "produce", "visits")
	k.tidemark("", "ingest", "create", "visits", "--format=json", "--on-error=pause", "--wait")
	k.tidemark("no JSON\n", "produce", "visits")
	k.store.denyFiles.Store(true)
	k.tidemark("k\n1\n", "write", "keyed", "--create", "--primary-key=k", "--retention=10s")
	p.awaitAlert("TidemarkIngestionStalled", `ingestion="visits"`)
	p.awaitAlert("TidemarkLakeFails", `table=~".*orders"`)
	assert.ElementsMatch(t, []string{"TidemarkIngestionStalled", "TidemarkLakeFails"}, p.fired(p.started))
	requireFailingRetention(t, k, p)
	k.store.denyFiles.Store(false)
	k.tidemark("", "ingest", "resume", "visits", "--skip")
	p.awaitResult(`vector(1) unless on () ALERTS{alertname=~"Tidemark(IngestionStalled|LakeFails)"}`)

	silence := time.Now()
	k.store.silent.Store(true)
	for pod := range 3 {
		p.awaitAlert("TidemarkObjectStoreUnreachable", fmt.Sprintf(`instance="tidemark-%d"`, pod))
	}
	fired := p.fired(silence)
	t.Log("without a store:", fired)
	for _, wrong := range []string{"TidemarkDown", "TidemarkNodeMissing", "TidemarkQuorumLost", "TidemarkNoController"} {
		assert.NotContains(t, fired, wrong)
	}
	k.store.silent.Store(false)
	p.awaitResult(`vector(1) unless on () ALERTS{alertname="TidemarkObjectStoreUnreachable"}`)
	l.finish()
}

// randomLines returns JSON that does not compress to less than three quarters.
func randomLines(mebibytes int) string {
	var text strings.Builder
	for text.Len() < mebibytes<<20 {
		value := make([]byte, 48<<10)
		_, _ = rand.Read(value) // it never fails
		fmt.Fprintf(&text, `{"v": "%s"}`+"\n", base64.StdEncoding.EncodeToString(value))
	}
	return text.String()
}

// requireSummary compares the text of an alert that is pending or fires.
func requireSummary(t *testing.T, alert, pattern string) {
	answer, err := unverified.Get("http://" + prometheusAddress + "/api/v1/alerts")
	require.NoError(t, err)
	defer func() { _ = answer.Body.Close() }()
	var body struct {
		Data struct {
			Alerts []struct{ Labels, Annotations map[string]string }
		}
	}
	require.NoError(t, json.NewDecoder(answer.Body).Decode(&body))
	summaries := map[string]string{}
	for _, a := range body.Data.Alerts {
		summaries[a.Labels["alertname"]] = a.Annotations["summary"]
	}
	require.Regexp(t, pattern, summaries[alert])
}

// It accepts that TidemarkJobHoldsRecords is pending, because that rule waits for half an hour.
func TestAStalledIngestionThatFillsTheDisksIsNamedBeforeAndWhileItStopsWrites(t *testing.T) {
	k := startKubernetes(t)
	for _, disk := range k.disks {
		require.NoError(t, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=512m"))
		t.Cleanup(func() { require.NoError(t, syscall.Unmount(disk, syscall.MNT_DETACH)) })
	}
	installCRDs(t)
	k.install("monitoring.podMonitor=true", "monitoring.rules=true")
	k.follow(blocks(t, kubernetesPage, "## Monitoring")[0])
	p := startPrometheus(t)
	k.tidemark("", "topic", "create", "visits", "--partitions=1")
	k.tidemark("", "topic", "create", "other", "--partitions=1")
	k.tidemark(randomLines(1), "produce", "visits")
	k.tidemark("", "ingest", "create", "visits", "--format=json", "--wait")
	k.tidemark("", "ingest", "pause", "visits")

	k.tidemark(randomLines(64), "produce", "visits")
	p.awaitResult(`count(ALERTS{alertname="TidemarkJobHoldsRecords", kind="ingestion", name="visits"}) == 3`)
	requireSummary(t, "TidemarkJobHoldsRecords", `^ingestion visits is far behind, and tidemark-\d keeps [\d.]+MiB for it`)
	require.NotContains(t, p.fired(p.started), "TidemarkJobStopsWrites")

	var writing sync.WaitGroup
	refused, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	writing.Go(func() {
		for lines := randomLines(32); refused.Err() == nil; {
			_, _ = try(refused, lines, filepath.Join(k.kubelet.scripts, "tidemark-0"), "/tidemark", "produce", "visits")
		}
	})
	p.awaitAlert("TidemarkJobStopsWrites", `kind="ingestion"`, `name="visits"`)
	requireSummary(t, "TidemarkJobStopsWrites", `^tidemark-\d refuses writes to the source of ingestion visits,`)
	giveUp()
	writing.Wait()
	k.tidemark("accepted\n", "produce", "other")

	k.tidemark("", "ingest", "resume", "visits")
	p.awaitResult(`sum(up) == 3 unless on () ALERTS{alertname=~"TidemarkJob(HoldsRecords|StopsWrites)"}`)
	k.tidemark(`{"v": "accepted"}`+"\n", "produce", "visits")
}

func TestADeadNodeADeletedPodAndALostQuorumRaiseTheirAlerts(t *testing.T) {
	k, p, l := startMonitored(t)
	k.kubelet.setDown("tidemark-2", true)
	p.awaitAlert("TidemarkDown", `instance="tidemark-2"`)
	run(t, "kubectl", "scale", "statefulset/tidemark", "--replicas=2")
	p.awaitResult(`count(up) == 2`)
	p.awaitAlert("TidemarkNodeMissing")
	assert.ElementsMatch(t, []string{"TidemarkDown", "TidemarkNodeMissing"}, p.fired(p.started))

	k.kubelet.setDown("tidemark-1", true)
	p.awaitAlert("TidemarkQuorumLost")
	t.Log("without a quorum:", p.fired(p.started))
	assert.NotContains(t, p.fired(p.started), "TidemarkEtcdAlarm")

	k.kubelet.setDown("tidemark-1", false)
	k.kubelet.setDown("tidemark-2", false)
	run(t, "kubectl", "scale", "statefulset/tidemark", "--replicas=3")
	k.awaitHealthy()
	p.awaitResult(`sum(up) == 3 unless on () ALERTS{alertname=~"Tidemark(Down|NodeMissing|QuorumLost)"}`)
	l.finish()

	run(t, "kubectl", "scale", "statefulset/tidemark", "--replicas=0")
	p.awaitAlert("TidemarkNoTargets")
}
