package sqlpool

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemark-io/tidemark/internal/format/arrow/arrowbatch"
)

// TestMain lets the test binary stand in for Python.
func TestMain(m *testing.M) {
	switch append(os.Args, "")[1] {
	case "-c":
		self, err := os.Executable()
		must(err)
		fmt.Println("a greeting of the shell")
		fmt.Println(cmp.Or(os.Getenv("FAKE_PROBE"), fmt.Sprintf(`{"executable": %q, "minor": 14}`, self)))
	case "-I":
		fakeWorker()
	default:
		m.Run()
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

var textSchema = arrow.NewSchema([]arrow.Field{{Name: "text", Type: arrow.BinaryTypes.String}}, nil)

func reply(kind byte, payload []byte) {
	_, err := os.Stdout.Write(append(binary.LittleEndian.AppendUint64([]byte{kind}, uint64(len(payload))), payload...))
	must(err)
}

func replyText(text string) {
	builder := array.NewStringBuilder(memory.DefaultAllocator)
	builder.Append(text)
	payload, err := ipc.GetRecordBatchPayload(array.NewRecordBatch(textSchema, []arrow.Array{builder.NewArray()}, 1))
	must(err)
	var message bytes.Buffer
	_, err = payload.WritePayload(&message)
	must(err)
	reply(replySchema, arrowbatch.EncodeSchema(textSchema))
	reply(replyBatch, message.Bytes())
}

// hold makes memory resident until the process ends. It avoids Go's heap, whose size the race detector multiplies.
func hold(size int64) {
	_, err := syscall.Mmap(-1, 0, int(size), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE|syscall.MAP_POPULATE)
	must(err)
}

// fakeWorker takes the text of each statement as the name of a behaviour.
func fakeWorker() {
	requests := json.NewDecoder(bufio.NewReader(os.Stdin))
	var s settings
	must(requests.Decode(&s))
	conn, err := net.Dial("unix", s.Socket)
	must(err)
	_, err = conn.Read(make([]byte, 1)) // as a real worker waits for an answer
	must(err)
	reply(replyReady, []byte("{}"))
	for r := (request{}); requests.Decode(&r) == nil; r = (request{}) {
		switch r.Query {
		case "pid":
			replyText(fmt.Sprint(os.Getpid()))
		case "warn":
			reply(replyWarning, []byte("before"))
			replyText("rows")
			reply(replyWarning, []byte("after"))
		case "cacheable":
			reply(replyWarning, []byte("a warning"))
			replyText("rows")
			reply(replyCacheable, []byte(`{"names": ["t"], "fingerprint": "first"}`))
		case "environment":
			replyText(strings.Join(os.Environ(), " "))
		case "socket":
			replyText(s.Socket)
		case "schemas":
			reply(replySchema, arrowbatch.EncodeSchema(textSchema))
			reply(replyParameters, arrowbatch.EncodeSchema(arrow.NewSchema(nil, nil)))
		case "hang":
			replyText(fmt.Sprint(os.Getpid()))
			continue
		case "grow":
			hold(2 * s.Memory)
			continue
		case "hold half": // of its memory, and stay idle
			hold(s.Memory / 2)
			replyText(fmt.Sprint(os.Getpid()))
		case "hang with most":
			hold(s.Memory / 4 * 3)
			replyText(fmt.Sprint(os.Getpid()))
			continue
		case "crash":
			fmt.Fprintln(os.Stderr, "first line\nlast words")
			os.Exit(3)
		case "rows first":
			reply(replyBatch, arrowbatch.EncodeSchema(textSchema))
		case "garbage":
			reply(replySchema, []byte("garbage"))
		case "huge":
			_, err = os.Stdout.Write(binary.LittleEndian.AppendUint64([]byte{replyBatch}, 1<<60))
			must(err)
		case "nothing":
		default:
			reply(replyError, fmt.Appendf(nil, `{"kind": %q, "message": "as asked"}`, r.Query))
			continue
		}
		reply(replyDone, nil)
	}
	runtime.KeepAlive(conn)
}
