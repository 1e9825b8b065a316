package tablecmd

import (
	"bytes"
	"encoding/json"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

// server answers the actions on jobs with documents or errors in turn, and keeps their requests.
type server struct {
	flight.BaseFlightServer

	mu       sync.Mutex
	answers  []any
	requests []string
}

func (s *server) DoAction(action *flight.Action, stream flight.FlightService_DoActionServer) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var answer any = "{}"
	if regexp.MustCompile("ingestion|capture|view").MatchString(action.Type) {
		s.requests = append(s.requests, action.Type+" "+string(action.Body))
		if len(s.answers) == 0 {
			return status.Error(codes.InvalidArgument, "one request too many")
		}
		answer = s.answers[0]
		s.answers = s.answers[1:]
	}
	if err, failed := answer.(error); failed {
		return err
	}
	return stream.Send(&flight.Result{Body: []byte(answer.(string))})
}

// outcome is what a command has sent and printed.
type outcome struct {
	requests []string
	output   string
	err      error
}

func run(t *testing.T, line string, answers ...any) outcome {
	return runCommand(t, NewIngest(), line, answers...)
}

func runCommand(t *testing.T, c *cobra.Command, line string, answers ...any) outcome {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := &server{answers: answers}
	rpc := grpc.NewServer()
	flight.RegisterFlightServiceServer(rpc, s)
	go func() { _ = rpc.Serve(listener) }()
	defer rpc.Stop()

	var output bytes.Buffer
	c.SilenceUsage = true
	c.SilenceErrors = true
	c.SetOut(&output)
	c.SetErr(&output)
	c.SetArgs(append(strings.Fields(line), "--flight", listener.Addr().String()))
	err = c.ExecuteContext(t.Context())
	s.mu.Lock()
	defer s.mu.Unlock()
	return outcome{s.requests, strings.Join(strings.Fields(output.String()), " "), err}
}

func TestFlagsBecomeTheRequest(t *testing.T) {
	const defaults = `"name":"i","format":"auto","on_error":"table"`
	for line, want := range map[string]string{
		"create i":                                  `{` + defaults + `,"topic":"i","table":"i"}`,
		"create i --topics a(.*) --table s.$1":      `{` + defaults + `,"topic":"","topics":"a(.*)","table":"s.$1"}`,
		"create i --from-group g --key-columns a,b": `{` + defaults + `,"topic":"i","table":"i","key_columns":["a","b"],"from":{"group":"g"}}`,
		"resume i":                                       `{"name":"i"}`,
		"resume i --from start":                          `{"name":"i","from":{}}`,
		"resume i --from 0:2,1:5":                        `{"name":"i","from":{"offsets":{"0":2,"1":5}}}`,
		"resume i --from 1=30":                           `{"name":"i","from":{"offsets":{"1":30}}}`,
		"alter i --format raw --ignore-extra=false":      `{"name":"i","set":{"format":"raw","ignore_extra":null}}`,
		`alter i --exclude a.b,"c,d" --exclude e`:        `{"name":"i","set":{"exclude":["a.b","\"c,d\"","e"]}}`,
		"alter i --column a=b.c,d=e --where= --exclude=": `{"name":"i","set":{"columns":[{"name":"a","path":"b.c"},{"name":"d","path":"e"}],"where":null,"exclude":null}}`,
		"alter i --primary-key id":                       `{"name":"i","set":{"options":{"primary_key":["id"]}}}`,
	} {
		result := run(t, line, "{}")
		require.NoError(t, result.err, line)
		action, body, _ := strings.Cut(result.requests[0], " ")
		require.Equal(t, strings.Fields(line)[0]+"_ingestion", action)
		require.JSONEq(t, want, body, line)
	}
}

func TestEverySettingsFlagAltersItsMemberOfTheDefinition(t *testing.T) {
	values := map[string]string{"format": "json", "include": "key", "epoch": "ms", "column": "a=b"}
	for _, name := range settingNames() {
		value := values[name]
		if value == "" {
			value = "true"
		}
		result := run(t, "alter i --"+name+"="+value, "{}")
		require.NoError(t, result.err, name)
		var body struct{ Set map[string]any }
		require.NoError(t, json.Unmarshal([]byte(strings.TrimPrefix(result.requests[0], "alter_ingestion ")), &body))
		require.Len(t, body.Set, 1)
		require.NotNil(t, body.Set[memberOf(name)], name)
	}
}

func TestFlagsThatCannotWorkSendNothing(t *testing.T) {
	for line, want := range map[string]string{
		"create i --topics a":                     "needs --table",
		"create i --topics a --topic b --table c": "does not go with",
		"create i --format raw --subject s":       "takes no subject",
		"create i --from 0:1,0:2":                 "twice",
		"create i --from 0:1,99999999999:2":       "too large",
		"create i --from end --from-group g":      "does not go with",
		"resume i --skip --from-group g":          "does not go with",
		"create i --column a":                     "NAME=PATH",
		"create i --where a=":                     "invalid filter",
		"alter i":                                 "give a setting",
	} {
		result := run(t, line)
		require.ErrorContains(t, result.err, want, line)
		require.Empty(t, result.requests)
	}
}

func TestASinglePairThatIsATimeStaysOneAndIsPointedOut(t *testing.T) {
	result := run(t, "resume i --from 10:30", "{}")
	require.Contains(t, result.requests[0], "timestamp")
	require.Contains(t, result.output, "10=30")
}

func TestWaitEndsAtTheEndsThatItFirstSaw(t *testing.T) {
	result := run(t, "describe i --wait",
		`{"state":"running","partitions":[{"offset":0,"end":-1}]}`,
		`{"state":"running","partitions":[{"offset":1,"end":5}]}`,
		`{"state":"running","records":5,"partitions":[{"offset":5,"end":9}]}`)
	require.NoError(t, result.err)
	require.Contains(t, result.output, "records 5")
}

func TestWaitFailsForAPartitionThatHasLostRecords(t *testing.T) {
	result := run(t, "describe i --wait", `{"name":"i","state":"failing","reason":"lost","partitions":[{"offset":7,"end":-1}]}`)
	require.EqualError(t, result.err, "ingestion i is failing: lost")
}

func TestWaitCoversEveryTopicOfAPattern(t *testing.T) {
	const pattern = `{"name":"i","topics":".*","state":"running","members":["i:a","i:b"]}`
	result := run(t, "describe i --wait", `{"name":"i","topics":".*","state":"running","members":["i:a"],"pending":["b"]}`, pattern,
		`{"state":"running","partitions":[{"offset":1,"end":1}]}`, `{"name":"i:b","state":"paused","partitions":[{"offset":0,"end":1}]}`)
	require.EqualError(t, result.err, "ingestion i:b is paused")
}

func TestReplayWaitsAndCountsOnlyItsOwnRecords(t *testing.T) {
	const running = `{"state":"paused","replay":{"running":true,"moved":10}}`
	result := run(t, "replay i", `{"replay":{"moved":10}}`, running, running, `{"replay":{"moved":13,"kept":2}}`)
	require.NoError(t, result.err)
	require.Equal(t, "replayed i: 3 moved into the table, 2 kept in the errors table", result.output)

	result = run(t, "replay i", `{"replay":{"skipped":4}}`, `{"replay":{"moved":1,"kept":5,"superseded":3,"skipped":6}}`)
	require.Equal(t, "replayed i: 1 moved into the table, 5 kept in the errors table (3 superseded by newer rows, 2 unresolved), "+
		"2 skipped as they change no row", result.output)

	result = run(t, "replay i", "{}", `{"name":"i","state":"failing","reason":"no right","replay":{"running":true}}`)
	require.ErrorContains(t, result.err, "has not finished: ingestion i is failing: no right")
}

func TestOneFailureDoesNotStopTheOtherNames(t *testing.T) {
	result := run(t, "delete absent denied present --if-exists", status.Error(codes.NotFound, "absent"), status.Error(codes.PermissionDenied, "not yours"), "{}")
	require.ErrorContains(t, result.err, "not yours")
	require.Equal(t, "deleted present", result.output)
}

func TestAReasonCannotControlTheTerminal(t *testing.T) {
	result := run(t, "describe i", `{"state":"failing","reason":"a\u001b[2Jb"}`)
	require.Contains(t, result.output, "[2Jb")
	require.NotContains(t, result.output, "\x1b")
}

func TestWaitPointsOutAFilterThatMatchesNothing(t *testing.T) {
	const ingestion = `{"where":"type = push","filtered":3,"partitions":[{"offset":3,"end":3}]}`
	require.Contains(t, run(t, "create i --wait", "{}", ingestion).output, "left out all 3 records")
	require.Contains(t, run(t, "describe i", ingestion).output, "filtered 3")
}

func settingNames() (names []string) {
	addIngestSettings(&cobra.Command{}, &protocol.IngestionSpec{}).own.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	return names
}

func TestALagThatLeavesOutAPartitionSaysSo(t *testing.T) {
	require.Contains(t, run(t, "describe i", `{"partitions":[{"offset":7,"end":-1}]}`).output, "lag 0+ ")
}

func TestWaitFailsIfEveryRecordWasAnError(t *testing.T) {
	const ingestion = `{"name":"i","errors":2,"errors_table":"default.i_errors","last_error":"not JSON","partitions":[{"offset":2,"end":2}]`
	const want = "ingestion i has stored no row, and sent 2 records to i_errors; the last: not JSON"
	require.EqualError(t, run(t, "create i --wait", "{}", ingestion+"}").err, want)
	result := run(t, "describe i --wait", ingestion+"}")
	require.EqualError(t, result.err, want)
	require.Contains(t, result.output, "errors 2")
	for _, stored := range []string{`"records":1`, `"filtered":1`, `"replay":{"moved":1}`} {
		require.NoError(t, run(t, "describe i --wait", ingestion+","+stored+"}").err, stored)
	}
}

func TestDescribePrintsTheCommandForValuesThatDidNotFit(t *testing.T) {
	result := run(t, "describe i", `{"misfits":[{"path":"ms","values":1,"command":"tidemark table rebuild web --type ms=string"}]}`)
	require.Contains(t, result.output, `1 value did not fit the type of "ms", which is null there as text tidemark table rebuild web --type ms=string`)
}
