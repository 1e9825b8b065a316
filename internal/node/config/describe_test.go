package config_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/internal/format/topicconfig"
	"github.com/tidemark-io/tidemark/internal/node/config"
	"github.com/tidemark-io/tidemark/internal/service/backend"
)

func withFlags(t *testing.T, pairs ...string) *config.Loaded {
	t.Helper()
	flags := map[string][]string{}
	for _, pair := range pairs {
		key, text, _ := strings.Cut(pair, "=")
		flags[key] = []string{text}
	}
	return load(t, config.Sources{Flags: flags})
}

func described(s config.Server) map[string]backend.ServerConfig {
	byName := map[string]backend.ServerConfig{}
	for _, c := range s.WithDefaults().Describe() {
		byName[c.Name] = c
	}
	return byName
}

func TestAZeroConfigurationHasTheDefaultsOfTheCommand(t *testing.T) {
	zero := config.Server{DataDir: "tidemark-data", NodeID: 1, HTTP: "127.0.0.1:9180"}
	zero.Tables = config.Tables{Flight: config.Listener{Listen: "127.0.0.1:9123"}, PostgresListen: "127.0.0.1:9432"}
	zero.InitialTaskDelay = 30 * time.Second
	zero.SQL.Python, zero.TopicDefaults = "python3", map[string]string{}

	got, want := zero.WithDefaults(), defaults()
	got.FS, got.Now, got.Log, got.Progress, got.MaxUnsyncedBytes = nil, nil, nil, nil, 0 // no key sets these
	require.Equal(t, want, got)
}

func TestANumberThatIsSetToZeroIsNotTakenForTheDefault(t *testing.T) {
	var accepted []string
	for _, d := range config.Definitions() {
		isNumber := slices.Contains([]config.Kind{config.Number, config.Size, config.Duration, config.Ratio}, d.Kind)
		l, err := config.Load(config.Sources{Flags: map[string][]string{d.Key: {"0"}}})
		if !isNumber || err != nil {
			continue
		}
		accepted = append(accepted, d.Key)
		require.Contains(t, []string{"0", "0s"}, value(t, l, d.Key).Value, d.Key)
		filled := l.Server.WithDefaults()
		filled.FS, filled.Now, filled.Log, filled.Progress, filled.MaxUnsyncedBytes = nil, nil, nil, nil, 0
		require.Equal(t, l.Server, filled, d.Key)
	}
	require.Subset(t, accepted, []string{"node.id", "max-partitions", "disk-reserve", "trace-sample-ratio", "wal.batch_interval"})
}

func TestDescribeConfigsShowsValuesInKafkasUnits(t *testing.T) {
	told := described(withFlags(t, "fetch.max.bytes=2MiB", "connections.max.idle.ms=-1", "offsets.retention.minutes=2d", "delete.topic.enable=false",
		"group.initial.rebalance.delay.ms=0", "broker.rack=a", "producer.id.expiration.ms=1h").Server)
	for name, want := range map[string][]any{
		"fetch.max.bytes":                     {"2097152", "57671680", topicconfig.Int},
		"connections.max.idle.ms":             {"-1", "600000", topicconfig.Long},
		"offsets.retention.minutes":           {"2880", "10080", topicconfig.Int},
		"delete.topic.enable":                 {"false", "true", topicconfig.Boolean},
		"group.initial.rebalance.delay.ms":    {"0", "3000", topicconfig.Long},
		"broker.rack":                         {"a", "", topicconfig.String},
		"producer.id.expiration.ms":           {"3600000", "86400000", topicconfig.Int},
		"max.connections":                     {"2147483647", "2147483647", topicconfig.Int},
		"num.recovery.threads.per.data.dir":   {"2", "2", topicconfig.Int},
		"log.cleaner.io.max.bytes.per.second": {"9223372036854775807", "9223372036854775807", topicconfig.Double},
	} {
		require.Equal(t, want, []any{told[name].Value, told[name].Default, told[name].Type}, name)
	}
}

func TestDescribeConfigsShowsWhatTheServerHasDerived(t *testing.T) {
	told := described(withFlags(t, "memory-limit=2GiB", "store=s3://b", "cache.wal_size=64MiB", "wal.batch_interval=0", "store.inflight=9").Server)
	for name, want := range map[string][]string{
		"cache.wal_size":           {"67108864", "89478485"},
		"wal.batch_interval":       {"0", "250"},
		"wal.blocked_interval":     {"0", "0"},
		"gc.grace":                 {"600000", "600000"},
		"queued.max.request.bytes": {"268435456", "268435456"},
	} {
		require.Equal(t, want, []string{told[name].Value, told[name].Default}, name)
	}
	require.Equal(t, "9", told["store.inflight"].Value)
}

func TestDescribeConfigsHasNoSecretAndNoNameOfATopicDefault(t *testing.T) {
	told := described(defaults())
	for _, name := range []string{"store", "bootstrap-user", "mirror-secret", "super.users", "sasl.oauthbearer.jwks.endpoint.url"} {
		require.NotContains(t, told, name)
	}
	for _, d := range topicconfig.Definitions() {
		for _, synonym := range d.Synonyms {
			require.NotContains(t, told, synonym.Name, "the broker describes it")
		}
	}
}

func TestTheLongestRetentionOfOffsetsDoesNotOverflow(t *testing.T) {
	s := withFlags(t, "offsets.retention.minutes=2147483647").Server
	require.Greater(t, s.Groups.OffsetsRetention, 290*365*24*time.Hour)
}

func TestSecretsLoseTheLineBreakOfTheirFiles(t *testing.T) {
	s := load(t, config.Sources{Environ: []string{"TIDEMARK_MIRROR_SECRET=a secret that is long enough\n", "TIDEMARK_BOOTSTRAP_USER=ann:secret\r\n"}}).Server
	require.Equal(t, "a secret that is long enough", s.MirrorSecret)
	require.Equal(t, "ann:secret", s.Security.BootstrapUser)
}

func TestATopicDefaultOverridesMessageMaxBytes(t *testing.T) {
	require.Equal(t, map[string]string{"max.message.bytes": "1048588"}, config.Server{}.AllTopicDefaults())
	require.Equal(t, map[string]string{"max.message.bytes": "0"}, withFlags(t, "message.max.bytes=0").Server.AllTopicDefaults())
	s := withFlags(t, "message.max.bytes=1KiB", "topic-default=max.message.bytes=5").Server
	require.Equal(t, map[string]string{"max.message.bytes": "5"}, s.AllTopicDefaults())
}

// A key fills a field, and one whose field no code reads can have no effect. The tests of each feature show the effects.
func TestEveryFieldOfTheConfigurationIsRead(t *testing.T) {
	selected := map[string]bool{"MessageMaxBytes": true} // AllTopicDefaults reads it through its key
	selector := regexp.MustCompile(`\.([A-Z]\w*)`)
	for _, root := range []string{"../..", "../../../cmd"} {
		require.NoError(t, filepath.WalkDir(root, func(name string, d fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") || filepath.Base(filepath.Dir(name)) == "config" {
				return err
			}
			text, err := os.ReadFile(name)
			for _, match := range selector.FindAllSubmatch(text, -1) {
				selected[string(match[1])] = true
			}
			return err
		}))
	}
	for _, f := range leafFields(reflect.TypeFor[config.Server]()) {
		require.True(t, selected[f.Name[strings.LastIndex(f.Name, ".")+1:]], "nothing reads %s", f.Name)
	}
}
