package compat

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tidemark-io/tidemark/interop/server"
)

const sourceWrites = `
tidemark topic create copied moved
seq 10 | tidemark produce copied
seq 5 | tidemark produce moved
tidemark consume copied --group billing --max 4 >&2
`

// The topics of ingestions are object topics, so that a recovery from the store has them.
const pipelineWrites = `
printf 'id\n1\n2\n' | tidemark write history --create --lake --log-retention 1ms
printf 'id,n\n1,1\n2,2\n3,3\n' | tidemark write keyed --create --lake --primary-key id --buckets 2
tidemark table sync history
tidemark table sync keyed
printf 'id,n\n1,10\n' | tidemark write keyed
tidemark delete keyed 3
tidemark table alter keyed --add 'note string'
tidemark table sync keyed
await '"live_bytes": 0,' tidemark table describe history --output json
printf 'id\n3\n' | tidemark write history

tidemark topic create orders events --partitions 2 --config tidemark.storage=object
echo '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}' >order.avsc
tidemark schema register orders-value order.avsc
echo '{"id": 1}' | tidemark produce orders --subject orders-value
echo '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}, {"name": "item", "type": "string", "default": ""}]}' >order.avsc
tidemark schema register orders-value order.avsc
echo '{"id": 2, "item": "oar"}' | tidemark produce orders --subject orders-value
tidemark ingest create orders --primary-key id --lake --wait
printf '{"n": 10}\nno json\n' | tidemark produce events --partition 0
tidemark ingest create events --lake --wait $strict

tidemark mirror create move --from "$source" --topics 'copied|moved'
tidemark mirror promote move moved
echo 6 | tidemark produce moved
await '^10$' tidemark consume copied --until-end
`

const storedReads = `
for table in history keyed orders events; do tidemark read $table --format jsonl | sort; done
tidemark read events_errors --columns partition,offset,value --format csv
tidemark schema get --id 1
tidemark schema get --id 2
tidemark consume orders --until-end | sort
`

const diskReads = `
tidemark consume copied --until-end
tidemark consume moved --until-end
`

// An ingestion of the release keeps its rules, so 9.5 after 10 still does not fit.
const ingestionContinuations = `
echo '{"id": 1, "item": "rope"}' | tidemark produce orders --subject orders-value
printf '{"n": 11}\n{"n": 9.5}\n' | tidemark produce events --partition 0
await rope tidemark read orders
await '^11$' tidemark read events --format csv
await '^3$' tidemark read events_errors --columns offset --format csv
tidemark read events --format csv
echo '"string"' >other.avsc
tidemark schema register other-value other.avsc >&2
tidemark schema get other-value | tr -d '\n'
`

const mirrorContinuations = `
echo 11 | TIDEMARK_SERVER=$source tidemark produce copied
if echo early | tidemark produce copied; then exit 1; fi
tidemark mirror promote move >&2
echo 12 | tidemark produce copied
tidemark consume copied --group billing --until-end | xargs
`

// requireLakes reads the Iceberg tables as an engine does, after the continuations.
func requireLakes(t *testing.T, s *server.Server, store string) {
	for table, want := range map[string]string{
		"history": `[1] [2] [3]`, "keyed": `[1,10,null] [2,2,null]`, "orders": `[1,"rope"] [2,"oar"]`, "events": `[10] [11]`,
	} {
		lake := openLake(t, s, store, table)
		require.ElementsMatch(t, strings.Fields(want), lake.Lines(lake.Current()), table)
	}
}

func TestReleasedLakesSchemasIngestionsAndMirrorsGoOnAfterAnUpgradeOrARecovery(t *testing.T) {
	scenario{name: "pipeline", first: "0.3.0", variants: []variant{killed, stopped}}.run(t, testPipeline)
}

// newSource prepares the source of mirrors.
func (u *upgrade) newSource() *server.Server {
	o := u.options(oneOffsetsPartition, noRebalanceDelay)
	o.Dir = u.path("source")
	o.Addr = u.sourceAddr(11092)
	source, err := server.NewTidemark(o)
	require.NoError(u.t, err)
	return source
}

func testPipeline(t *testing.T, u *upgrade) {
	source := u.newSource()
	s := u.newServer(oneOffsetsPartition, noRebalanceDelay)
	u.inRelease(func() {
		u.released.start(t, source)
		u.released.script(t, source, "", sourceWrites)
		u.released.start(t, s)
		strict := "strict=\n" // the ingestions of 0.3.0 had no other rules
		if u.released.isAtLeast("0.4.0") {
			strict = "strict=--strict\n"
		}
		u.released.script(t, s, source.Addr(), strict+pipelineWrites)
		u.note("stored", u.released.script(t, s, "", storedReads))
		u.note("on-disk", u.released.script(t, s, "", diskReads))
		u.stop(s)
		require.NoError(t, source.Stop(deadline(t)))
	})
	require.Contains(t, u.noted("stored"), "oar")
	recovered, copied := u.recoverCopy(oneOffsetsPartition)
	u.client.start(t, source)

	goesOn := func(s *server.Server, store string) {
		require.Equal(t, u.noted("stored"), u.client.script(t, s, "", storedReads))
		require.Equal(t, "n\n10\n11\n\"string\"", current.script(t, s, "", ingestionContinuations))
		requireLakes(t, s, store)
		require.NoError(t, s.Stop(deadline(t)))
		current.run(t, current.binary, "check", "--deep", "--store", "file://"+store, "--data-dir", s.DataDir())
	}
	current.start(t, s)
	require.Equal(t, u.noted("on-disk"), u.client.script(t, s, "", diskReads))
	require.Equal(t, "5 6 7 8 9 10 11 12\n", u.client.script(t, s, source.Addr(), mirrorContinuations))
	goesOn(s, u.path("store"))
	require.NotContains(t, s.Output(), "ERROR") // after a recovery there is one for each lost disk partition

	current.start(t, recovered)
	goesOn(recovered, copied)
}

// Only 0.3.0 let producers write to such topics.
func TestAMirroredObjectTopicOfTheReleaseIsFilledUnlessItTookOtherRecords(t *testing.T) {
	scenario{name: "mirrored-objects", first: "0.3.0", last: "0.3.0", variants: []variant{stopped}}.run(t, testMirroredObjectTopic)
}

func testMirroredObjectTopic(t *testing.T, u *upgrade) {
	source := u.newSource()
	s := u.newServer("--topic-default", "tidemark.storage=object")
	u.inRelease(func() {
		u.released.start(t, source)
		u.released.script(t, source, "", `for topic in empty written; do tidemark topic create $topic; seq 3 | tidemark produce $topic; done`)
		u.released.start(t, s)
		u.released.script(t, s, source.Addr(), `
for topic in empty written; do
	tidemark mirror create $topic --from "$source" --topics $topic
	await $topic tidemark topic list
done
echo stray | tidemark produce written
`)
		u.stop(s)
		u.stop(source)
	})
	current.start(t, source)
	current.start(t, s)
	require.Equal(t, "1\n2\n3\n1\n2\n3\n", current.script(t, s, "", `
if echo stray | tidemark produce empty; then exit 1; fi
tidemark mirror promote empty >&2
tidemark consume empty --until-end

if tidemark mirror promote written >refusal 2>&1; then exit 1; fi
grep -q 'other records at offset 0' refusal
tidemark topic delete written >&2
tidemark mirror promote written >&2
tidemark consume written --until-end
`))
}
