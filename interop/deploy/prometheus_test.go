//go:build peers

package deploy

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const prometheusAddress = "127.0.0.1:9090"

// prometheus is a real one, which finds the pods through the API server and has the chart's rules as they are.
type prometheus struct {
	t       *testing.T
	started time.Time
}

func startPrometheus(t *testing.T) *prometheus {
	dir := t.TempDir()
	rules := writeFile(t, dir+"/rules.yaml", run(t, "kubectl", "get", "prometheusrule/tidemark", "--output=jsonpath={.spec}"), 0o644)
	settings, err := json.Marshal(object{
		"global": object{"evaluation_interval": "15s"}, "rule_files": []string{rules}, "scrape_configs": []object{scrapeConfig(t, dir)},
	})
	require.NoError(t, err)
	process := launch(t, install.Path("prometheus", "bin", "prometheus"), "--web.listen-address="+prometheusAddress,
		"--storage.tsdb.path="+dir+"/data", "--config.file="+writeFile(t, dir+"/prometheus.yaml", string(settings), 0o600))
	p := &prometheus{t: t, started: time.Now()}
	await(t, 3*time.Minute, func() error {
		require.NoError(t, process.Alive())
		return answersOK(http.DefaultClient, "http://"+prometheusAddress+"/-/ready")
	})
	p.awaitResult(`sum(up) == 3`)
	return p
}

// scrapeConfig translates the chart's PodMonitor, as the Prometheus Operator would.
func scrapeConfig(t *testing.T, dir string) object {
	type secretKey struct{ Name, Key string }
	var monitor struct {
		Selector            struct{ MatchLabels map[string]string }
		PodMetricsEndpoints []struct {
			Port, Interval, Scheme string
			Relabelings            []struct {
				TargetLabel, Replacement string
				SourceLabels             []string
			}
			TLSConfig struct {
				ServerName string
				CA         struct{ Secret secretKey }
			}
			BasicAuth struct{ Username, Password secretKey }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(run(t, "kubectl", "get", "podmonitor/tidemark", "--output=jsonpath={.spec}")), &monitor))
	endpoint := monitor.PodMetricsEndpoints[0]
	keep := func(label, value string) object {
		return object{"action": "keep", "source_labels": []string{"__meta_kubernetes_pod_" + label}, "regex": value}
	}
	steps := []object{keep("container_port_name", endpoint.Port)}
	for label, value := range monitor.Selector.MatchLabels {
		steps = append(steps, keep("label_"+label, value))
	}
	for _, r := range endpoint.Relabelings {
		step := object{"target_label": r.TargetLabel, "source_labels": r.SourceLabels}
		if r.Replacement != "" {
			step["replacement"] = r.Replacement
		}
		steps = append(steps, step)
	}
	value := func(s secretKey) string { return secret(t, s.Name, s.Key) }
	return object{
		"job_name": "pods", "scrape_interval": endpoint.Interval, "scheme": endpoint.Scheme, "relabel_configs": steps,
		"kubernetes_sd_configs": []object{{"role": "pod", "kubeconfig_file": os.Getenv("KUBECONFIG")}},
		"basic_auth":            object{"username": value(endpoint.BasicAuth.Username), "password": value(endpoint.BasicAuth.Password)},
		"tls_config": object{
			"server_name": endpoint.TLSConfig.ServerName, "ca_file": writeFile(t, dir+"/ca.pem", value(endpoint.TLSConfig.CA.Secret), 0o644),
		},
	}
}

type sample struct {
	Metric map[string]string
	Value  [2]any // time and value
}

// query returns the samples of an expression, apart from those that are not a number.
func (p *prometheus) query(expression string) []sample {
	p.t.Helper()
	answer, err := unverified.PostForm("http://"+prometheusAddress+"/api/v1/query", url.Values{"query": {expression}})
	require.NoError(p.t, err)
	defer func() { _ = answer.Body.Close() }()
	var body struct {
		Error string
		Data  struct{ Result []sample }
	}
	require.NoError(p.t, json.NewDecoder(answer.Body).Decode(&body))
	require.Empty(p.t, body.Error, expression)
	return slices.DeleteFunc(body.Data.Result, func(s sample) bool { return s.Value[1] == "NaN" })
}

func (p *prometheus) awaitResult(expression string) {
	p.t.Helper()
	await(p.t, 12*time.Minute, func() error {
		if len(p.query(expression)) == 0 {
			return fmt.Errorf("%s has no result; the alerts are %v, and up is %v", expression, p.query("ALERTS"), p.query("up"))
		}
		return nil
	})
}

// awaitAlert waits until an alert fires with these labels, given as PromQL's matchers.
func (p *prometheus) awaitAlert(name string, labels ...string) {
	p.t.Helper()
	p.awaitResult(fmt.Sprintf(`ALERTS{alertstate="firing", alertname=%q, %s}`, name, strings.Join(labels, ", ")))
	p.t.Logf("%s fires after %s", name, time.Since(p.started).Round(time.Second))
}

// notOfTheMachine leaves out the alerts about the speed and the free disk of the machine of the tests.
const notOfTheMachine = `alertname!~"Tidemark(ProduceSlow|SyncSlow|DiskFillsUp)"`

// awaitQuiet waits until three nodes are scraped, and no alert fires or is about to.
func (p *prometheus) awaitQuiet() {
	p.t.Helper()
	p.awaitResult(`sum(up) == 3 unless on () ALERTS{` + notOfTheMachine + `}`)
}

// fired returns the names of the alerts that have fired since a time.
func (p *prometheus) fired(since time.Time) (names []string) {
	p.t.Helper()
	const expression = `count by (alertname) (count_over_time(ALERTS{alertstate="firing", %s}[%ds]))`
	for _, s := range p.query(fmt.Sprintf(expression, notOfTheMachine, int(time.Since(since).Seconds())+1)) {
		names = append(names, s.Metric["alertname"])
	}
	return names
}
