package command

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/format/kafkaext/mirrorapi"
	"github.com/tidemark-io/tidemark/internal/format/schema"
	"github.com/tidemark-io/tidemark/internal/format/schema/registryclient"
	"github.com/tidemark-io/tidemark/internal/testing/sweep"
)

func (s mirrorSide) registryURL() string { return "http://" + s.HTTPAddr() + "/registry" }

func (s mirrorSide) registry() *registryclient.Client {
	return registryclient.New(s.registryURL(), &http.Client{Transport: &http.Transport{DisableKeepAlives: true}})
}

// register adds an Avro record with one optional field, which is compatible with every other such record, and returns its id.
func (s mirrorSide) register(subject, field string) int32 {
	s.t.Helper()
	text := fmt.Sprintf(`{"type":"record","name":"R","fields":[{"name":%q,"type":"int","default":0}]}`, field)
	v, err := s.registry().Register(within(s.t), subject, schema.Definition{Format: schema.Avro, Text: text}, false)
	require.NoError(s.t, err)
	return v.ID
}

func (s mirrorSide) deleteSubject(subject string) {
	s.t.Helper()
	for _, permanent := range []bool{false, true} {
		require.NoError(s.t, s.registry().Delete(within(s.t), subject, 0, permanent))
	}
}

func TestASubjectThatWasRegisteredAgainHoldsUpOnlyItsTopicAndKeepsItsID(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.run("topic", "create", "orders", "stock")
	source.register("orders-value", "a")
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", ".*", "--schemas-from", source.registryURL())
	target.eventually(func(c *assert.CollectT) {
		require.Equal(c, "both sides agree\n", target.try("mirror", "verify", "m").Out)
	})

	source.deleteSubject("orders-value")
	id := source.register("orders-value", "b")
	require.NoError(t, source.registry().SetCompatibility(within(t), "orders-value", "NONE"))
	require.Contains(t, target.try("mirror", "verify", "m").Out, `schema id 2 (version 1 of subject "orders-value") is not copied`)
	target.fails("delete it here permanently", "mirror", "promote", "m")
	target.run("mirror", "promote", "m", "stock")
	require.Greater(t, target.register("stock-value", "c"), id)

	target.deleteSubject("orders-value")
	target.run("mirror", "promote", "m")
	v, err := target.registry().Version(within(t), "orders-value", 1)
	require.NoError(t, err)
	require.Equal(t, id, v.ID)
	level, err := target.registry().Compatibility(within(t), "orders-value")
	require.NoError(t, err)
	require.EqualValues(t, "NONE", level)
}

func TestPromotionNamesAGroupThatIsAheadAndRecordsThatComeLater(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.run("topic", "create", "orders")
	write(t, source.client(), "orders", 0, "a", "b", "c")
	source.commit("billing", "orders", 1)
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders.*", "--acls")
	target.awaitEnd(mirrorapi.Mirroring, 3)
	target.eventually(func(c *assert.CollectT) { require.EqualValues(c, 1, target.committed("billing", "orders").At) })
	target.commit("billing", "orders", 3)
	target.commit("trial", "orders", 2)
	warnings := target.run("mirror", "promote", "m").Err
	require.Contains(t, warnings, `group "billing" is at offset 3 of orders-0 here and at 1 in the source`)
	require.Contains(t, warnings, `group "trial" is at offset 2 of orders-0 here and has none in the source`)
	require.Contains(t, warnings, "no authorizer")

	write(t, target.client(), "orders", 0, "ours")
	target.run("mirror", "verify", "m")
	write(t, source.client(), "orders", 0, "late")
	const late = "orders-0 is promoted, but the source has records from offset 3 on"
	source.run("topic", "create", "orders2")
	require.Regexp(t, `(?s)topic "orders2" is new in the source.*`+late, target.try("mirror", "verify", "m").Out)
	target.Stop() // the manager looks when it starts
	target.Start()
	target.await(func(c *assert.CollectT, m mirrorapi.Mirror) { require.Contains(c, strings.Join(m.Problems, ""), late) })
}

func TestPromotionWaitsForRecordsThatAreScheduledInTheSource(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.run("topic", "create", "reminders", "--config", "delivery.mode=scheduled")
	later := &kgo.Record{Topic: "reminders", Value: []byte("later"), Timestamp: time.Now().Add(time.Hour)}
	require.NoError(t, source.client().ProduceSync(within(t), later).FirstErr())
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "reminders")
	target.awaitEnd(mirrorapi.Mirroring, 0)
	target.fails("does not deliver yet", "mirror", "promote", "m", "--timeout", "0s")
}

func TestATopicWhoseSettingsAreHiddenHoldsUpNoOtherAndCanBeLeftOut(t *testing.T) {
	t.Parallel()
	source, from := newSecuredSide(t, "source")
	target, _ := newSecuredSide(t, "target")
	source.run("topic", "create", "orders", "ledger")
	source.run("acl", "allow", "copier", "read", "--topic", "*")
	source.run("acl", "allow", "copier", "describe-configs", "--topic", "orders")
	_, err := source.admin().AlterUserSCRAMs(within(t), nil, []kadm.UpsertSCRAM{{User: "copier", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "p"}})
	require.NoError(t, err)
	properties := filepath.Join(t.TempDir(), "client.properties")
	require.NoError(t, os.WriteFile(properties,
		[]byte("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=copier\nsasl.password=p\n"), 0o600))

	target.run("mirror", "create", "m", "--from", from, "--topics", "orders", "--source-config", properties, "--acls")
	target.run("mirror", "alter", "m", "--topics", ".*")
	target.await(func(c *assert.CollectT, m mirrorapi.Mirror) {
		require.Len(c, m.Problems, 2)
		require.Contains(c, m.Problems[0], "--acls=false")
		require.Contains(c, m.Problems[1], `topic "ledger": reading its settings`)
		require.Equal(c, mirrorapi.Mirroring, m.Mirrored[0].State)
	})
	target.fails("ledger", "mirror", "promote", "m", "--timeout", "0s")
	target.fails("not sent to a new address", "mirror", "alter", "m", "--schemas-from", source.registryURL())
	target.fails("name what to change", "mirror", "alter", "m")
	target.run("mirror", "alter", "m", "--exclude", "ledger", "--acls=false")
	require.Equal(t, "promoted orders\n", target.run("mirror", "promote", "m").Out)
}

// clientView is what clients can learn of a topic from one side.
type clientView struct {
	Partitions int
	Records    []string
	Retention  string
	Committed  int64
	Schemas    []string
}

func (s mirrorSide) view(topic string) clientView {
	admin := s.admin()
	starts, err := admin.ListStartOffsets(within(s.t), topic)
	require.NoError(s.t, err)
	configs, err := admin.DescribeTopicConfigs(within(s.t), topic)
	require.NoError(s.t, err)
	retention := slices.IndexFunc(configs[0].Configs, func(c kadm.Config) bool { return c.Key == "retention.ms" })
	v := clientView{
		Partitions: len(starts[topic]), Retention: configs[0].Configs[retention].MaybeValue(), Committed: s.committed("g", topic).At,
		Records: s.readUntil(topic, kgo.NewOffset().At(starts[topic][0].Offset), "last"),
	}
	numbers, err := s.registry().Versions(within(s.t), topic+"-value", false)
	require.NoError(s.t, err)
	for _, number := range numbers {
		version, err := s.registry().Version(within(s.t), topic+"-value", number)
		require.NoError(s.t, err)
		v.Schemas = append(v.Schemas, fmt.Sprint(number, version.ID, version.Text))
	}
	return v
}

// changeAtRandom makes one change of the source, or of the target as an operator who tries it out would.
func changeAtRandom(r *rand.Rand, source, target mirrorSide, topic string, step int) {
	t := source.t
	ends, err := source.admin().ListEndOffsets(within(t), topic)
	require.NoError(t, err)
	offset := r.Int64N(ends[topic][0].Offset + 1)
	switch r.IntN(10) {
	case 0:
		write(t, source.client(), topic, 0, fmt.Sprint("plain", step))
	case 1:
		transact(t, source.client(kgo.TransactionalID("app")), topic, r.IntN(2) == 0, fmt.Sprint("transactional", step))
	case 2:
		source.commit("g", topic, offset)
	case 3:
		target.commit("g", topic, offset)
	case 4:
		source.run("topic", "alter", topic, "--config", fmt.Sprint("retention.ms=", 1_000_000_000+step))
	case 5:
		source.run("topic", "alter", topic, "--partitions", fmt.Sprint(len(ends[topic])+1))
	case 6:
		var offsets kadm.Offsets
		offsets.AddOffset(topic, 0, offset, -1)
		_, err := source.admin().DeleteRecords(within(t), offsets)
		require.NoError(t, err)
	case 7:
		source.register(topic+"-value", fmt.Sprint("f", step))
	case 8:
		source.deleteSubject(topic + "-value")
		source.register(topic+"-value", fmt.Sprint("f", step))
	case 9: // a new worker makes a pass at once
		target.run("mirror", "resume", "m")
	}
}

func TestAPromotionWithoutWarningsMeansThatBothSidesAreEqual(t *testing.T) {
	t.Parallel()
	seeds, err := strconv.Atoi(cmp.Or(os.Getenv("MIRROR_SEEDS"), "2"))
	require.NoError(t, err)
	for seed := range sweep.Seeds(t, seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(seed, 0))
			source, target := newMirrorPair(t)
			topics := []string{"a", "b", "c"}
			for _, topic := range topics {
				source.run("topic", "create", topic)
				source.register(topic+"-value", "first_"+topic)
				source.commit("g", topic, 0)
			}
			target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", ".*", "--schemas-from", source.registryURL())
			for i, topic := range topics {
				for step := range 8 {
					changeAtRandom(r, source, target, topics[i+r.IntN(len(topics)-i)], 100*i+step)
				}
				write(t, source.client(), topic, 0, "last")
				got := target.try("mirror", "promote", "m", topic, "--timeout", "1m")
				switch {
				case got.Code != ExitOK:
					require.Regexp(t, "is paused|registered again", got.Err)
				case strings.Contains(got.Err, "arning"):
					require.NotEqual(t, source.view(topic), target.view(topic), got.Err)
				default:
					require.Equal(t, source.view(topic), target.view(topic))
				}
			}
		})
	}
}

func TestAPromotionSaysThatItWaitsForASuspensionOfDeletion(t *testing.T) {
	t.Parallel()
	source, target := newMirrorPair(t)
	source.run("topic", "create", "orders")
	write(t, source.client(), "orders", 0, "a", "b")
	target.run("mirror", "create", "m", "--from", source.Addr(), "--topics", "orders")
	target.awaitEnd(mirrorapi.Mirroring, 2)
	target.run("cluster", "alter", "--config", "tidemark.deletion.suspended=true")
	var start kadm.Offsets
	start.AddOffset("orders", 0, 1, -1)
	_, err := source.admin().DeleteRecords(within(t), start)
	require.NoError(t, err)

	target.fails("deletion is suspended", "mirror", "promote", "m", "--timeout", "0s")
	target.run("cluster", "alter", "--unset", "tidemark.deletion.suspended")
	target.run("mirror", "promote", "m")
}
