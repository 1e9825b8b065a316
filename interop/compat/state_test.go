package compat

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/interop/server"
)

// What a release stores before a clean restart, which writes the snapshots of writers and primary keys.
const firstWrites = `
echo admin-secret | tidemark user create admin
echo alice-secret | tidemark user create alice
tidemark acl allow alice read,describe --table shop.sales --topic events

tidemark table create shop.sales --schema 'id int32 not null, n int32, day date, price decimal(9, 2), at struct<x: int32, tags: list<string>>' \
	--buckets 2 --bucket-key id --partition-by day --retention 36500d --compression zstd
for day in 01 02 03; do
	seq 20 | sed 's/.*/{"id": &, "n": &, "day": "2026-01-'$day'", "price": &.5, "at": {"x": &, "tags": ["a", null]}}/' | tidemark write shop.sales
done
tidemark table drop shop.sales --partition day=2026-01-03
tidemark table alter shop.sales --add 'note string' --rename price=amount --widen 'n int64'
{ echo n; seq 100; } | tidemark write trimmed --create
tidemark table trim trimmed --before 40 --execute
{ echo id,name; seq 100 | sed 's/.*/&,name &/'; } | tidemark write users --create --primary-key id --buckets 2
tidemark delete users 41
tidemark table create sums --schema 'key string, n int64' --primary-key key --aggregate n=sum
printf 'key,n\na,1\nb,2\na,3\n' | tidemark write sums

tidemark topic create objects --partitions 1 --config tidemark.storage=object
seq 100 | tidemark produce objects
tidemark consume objects --group billing --max 30
tidemark topic create events --partitions 1 --config remote.storage.enable=true --config segment.bytes=1048576 \
	--config local.retention.bytes=1 --config retention.ms=-1 --config file.delete.delay.ms=0
seq -f '%01000g' 3000 | tidemark produce events
tidemark topic create jobs payments --partitions 1
tidemark group config workers --config share.auto.offset.reset=earliest
seq 10 | tidemark produce jobs
tidemark consume jobs --group workers --group-protocol share --max 10
`

// What it stores after that restart: the upgrade finds this in the WAL if the server was killed.
const laterWrites = `
echo '{"id": 7, "n": 9007199254740993, "day": "2026-01-01", "note": "after the change"}' | tidemark write shop.sales
printf 'id,name\n42,renamed\n' | tidemark write users
tidemark delete users 43
printf 'key,n\nb,10\n' | tidemark write sums
seq 101 110 | tidemark produce objects
seq 11 12 | tidemark produce jobs
`

const reads = `
tidemark user list | cut -d' ' -f1
tidemark acl list
tidemark table list --output json | grep -E '"(name|table)"'
TIDEMARK_CLIENT_USER=alice:alice-secret tidemark read shop.sales --format jsonl | sort
if TIDEMARK_CLIENT_USER=alice:alice-secret tidemark read users; then exit 1; fi
for table in trimmed users sums kafka.objects; do tidemark read $table --format csv | sort; done
tidemark read users --changes --format csv | sort
tidemark get users 42 --format jsonl
tidemark table offsets shop.sales
tidemark consume objects --until-end
tidemark consume events --until-end | sha256sum
tidemark consume payments --until-end --read-committed
`

const continuations = `
tidemark consume objects --group billing --max 1
tidemark consume jobs --group workers --group-protocol share --max 2 | sort
tidemark consume payments --until-end --read-committed
printf 'key,n\nb,100\n' | tidemark write sums >&2
tidemark get sums b --format jsonl
`

// shell runs a script with the version's command line, which logs in to Flight as a super user.
func (v version) shell(t *testing.T, s *server.Secured, script string) string {
	t.Helper()
	const prelude = `set -euo pipefail
tidemark() {
	case $1 in
	table | read | write | get | delete | token) TIDEMARK_CLIENT_CA=$ca TIDEMARK_CLIENT_USER=${TIDEMARK_CLIENT_USER:-admin:admin-secret} "$binary" "$@" --flight "$flight" ;;
	*) "$binary" "$@" --server "$kafka" ;;
	esac
}
`
	var stderr bytes.Buffer
	c := exec.CommandContext(deadline(t), "bash", "-xc", prelude+script)
	c.Env = append(os.Environ(), "binary="+v.binary, "ca="+s.CA.File, "flight="+s.Flight, "kafka="+s.Addr())
	c.Stderr = &stderr
	out, err := c.Output()
	require.NoError(t, err, "%s\n%s", stderr.Bytes()[max(0, stderr.Len()-700):], s.Output())
	return string(out)
}

func newPayer(t *testing.T, addr string) *kgo.Client {
	producer, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.TransactionalID("payer"), kgo.TransactionTimeout(10*time.Minute))
	require.NoError(t, err)
	t.Cleanup(producer.Close)
	return producer
}

// beginPayment writes a record in a new transaction.
func beginPayment(t *testing.T, producer *kgo.Client, value string) {
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(deadline(t), &kgo.Record{Topic: "payments", Value: []byte(value)}).FirstErr())
}

// leaveTransactionOpen commits one transaction, aborts the next and returns the producer of a third.
func leaveTransactionOpen(t *testing.T, addr string) *kgo.Client {
	producer := newPayer(t, addr)
	beginPayment(t, producer, "committed")
	require.NoError(t, producer.EndTransaction(deadline(t), kgo.TryCommit))
	beginPayment(t, producer, "aborted")
	require.NoError(t, producer.EndTransaction(deadline(t), kgo.TryAbort))
	beginPayment(t, producer, "open")
	return producer
}

// commitOpenTransaction commits that third one. The producer of a recording is gone, and nil: its successor aborts the transaction and repeats it.
func commitOpenTransaction(t *testing.T, addr string, producer *kgo.Client) {
	if producer == nil {
		producer = newPayer(t, addr)
		beginPayment(t, producer, "open")
	}
	require.NoError(t, producer.EndTransaction(deadline(t), kgo.TryCommit))
}

func TestReleasedTablesTiersTransactionsSharesAndUsersOpenWhole(t *testing.T) {
	scenario{name: "tables", first: "0.2.0", variants: []variant{killed, stopped, killedWithEtcd}}.run(t, testTables)
}

func testTables(t *testing.T, u *upgrade) {
	args := []string{
		"--remote.log.manager.task.interval.ms=100ms", "--log.retention.check.interval.ms=100ms",
		oneOffsetsPartition, "--transaction.state.log.num.partitions=1",
	}
	if u.etcd {
		args = append(args, "--store", "file://"+t.TempDir(), "--store.shared=true", "--default.replication.factor=1")
	}
	s, err := server.NewSecuredTidemark(t.TempDir(), u.options(args...))
	require.NoError(t, err)
	var producer *kgo.Client
	u.inRelease(func() {
		u.released.start(t, s.Server)
		u.released.shell(t, s, firstWrites)
		require.Eventually(t, func() bool {
			_, err := os.Stat(filepath.Join(s.DataDir(), "events-0", "00000000000000000000.log"))
			return os.IsNotExist(err)
		}, 2*time.Minute, 50*time.Millisecond, "only the tier has the first records")
		require.NoError(t, s.Stop(deadline(t)))
		u.released.start(t, s.Server)
		u.released.shell(t, s, laterWrites)
		producer = leaveTransactionOpen(t, s.Addr())
		u.note("reads", u.released.shell(t, s, reads))
		u.stop(s.Server)
	})
	require.Greater(t, strings.Count(u.noted("reads"), "\n"), 500)

	current.start(t, s.Server)
	require.Equal(t, u.noted("reads"), u.client.shell(t, s, reads))
	commitOpenTransaction(t, s.Addr(), producer)
	require.Eventually(t, func() bool { // the markers follow the answer
		return strings.Contains(current.shell(t, s, "tidemark consume payments --until-end --read-committed"), "open")
	}, time.Minute, 50*time.Millisecond)
	require.Equal(t, "31\n11\n12\ncommitted\nopen\n"+`{"key":"b","n":112}`+"\n", current.shell(t, s, continuations))
	require.NoError(t, s.Stop(deadline(t)))
	require.NotContains(t, s.Output(), "ERROR")
}
