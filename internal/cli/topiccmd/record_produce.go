package topiccmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// produceFlags are the flags of `tidemark produce`.
type produceFlags struct {
	input          string
	delimiter      string
	key            string
	keyDelimiter   string
	nullValue      string
	deliverAt      string
	tombstone      bool
	headers        []string
	partition      int32
	keepPartitions bool
	acks           string
	compression    string
	maxBytes       int32
	schemas        schemaFlags
}

// NewProduce returns the command `tidemark produce`.
func NewProduce() *cobra.Command {
	var f produceFlags
	c := &cobra.Command{
		Use:   "produce TOPIC [FILE...]",
		Short: "Write records from standard input, one a line, or one from each file",
		Long: `Write records from standard input, one a line, and wait until the server has acknowledged them all. If files are named,
each becomes one record. With --acks all, the default, an acknowledged record is on disk.

--input json takes JSON objects with the fields that 'tidemark consume --output json' writes: key, value
(null, text, or JSON taken as it is), key_base64, value_base64, headers, timestamp, partition. The output of
'kcat -J' and 'rpk topic consume' works too. Any other field is an error.

At a line that cannot be used the command names it and stops; all lines before it are written. Unless --delimiter is given,
the input is text: a byte order mark is dropped, and UTF-16 with one is converted to UTF-8.`,
		Example: `  echo hello | tidemark produce greetings
  printf 'k1:v1\nk2:v2\n' | tidemark produce pairs --key-delimiter :
  tidemark produce logs --compression zstd < app.log
  echo '{"id": 1}' | tidemark produce orders --subject orders-value
  tidemark produce users --key alice --tombstone
  echo wake up | tidemark produce reminders --deliver-at +10m
  tidemark consume orders -e -o json | tidemark produce copy --input json`,
		Args: cli.AtLeastOne("TOPIC"),
	}
	client := kclient.AddFlags(c)
	c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault // files
		}
		return client.CompleteTopics(c, args, typed)
	}
	cli.AddWordFlag(c, &f.input, "input", "i", "what is read from standard input", "lines", "json")
	c.Flags().StringVarP(&f.delimiter, "delimiter", "D", `\n`, "what ends a record, with escapes such as \\0")
	cli.NameValue(c.Flags(), "delimiter", "TEXT")
	c.Flags().StringVarP(&f.key, "key", "k", "", "give every record this `KEY` (default none)")
	c.Flags().StringVarP(&f.keyDelimiter, "key-delimiter", "K", "", "each line is a key, this `TEXT` and a value (default only a value); escapes as in --delimiter")
	c.Flags().StringVarP(&f.nullValue, "null", "Z", "", "take a value of this `TEXT` for null, a tombstone")
	c.Flags().BoolVar(&f.tombstone, "tombstone", false, "write one record with the --key and a null value, and read nothing")
	c.Flags().StringArrayVarP(&f.headers, "header", "H", nil, "give every record this header; may be repeated")
	cli.NameValue(c.Flags(), "header", "NAME=VALUE")
	c.Flags().Int32VarP(&f.partition, "partition", "p", -1, "write to partition `N`; -1 lets the key decide")
	c.Flags().BoolVar(&f.keepPartitions, "keep-partitions", false, "write to the partitions that JSON records name")
	c.Flags().StringVar(&f.deliverAt, "deliver-at", "", "deliver at this `TIME`, such as +10m or 08:00Z; the topic needs delivery.mode=scheduled")
	kclient.AddProducerFlags(c, &f.acks, &f.compression)
	cli.SizeVar(c.Flags(), &f.maxBytes, "max-bytes", kclient.MaxBatchBytes, "the largest batch; a larger record is refused")
	f.schemas.addToProduce(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		opts, err := kclient.ProducerOptions(c, args[0], f.acks, f.compression, f.maxBytes)
		if err != nil {
			return err
		}
		if f.partition >= 0 || f.keepPartitions {
			opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		}
		records, err := f.records(c, args[1:])
		if err != nil {
			return err
		}
		if records, err = f.schemas.encoded(c, client, records); err != nil {
			return err
		}
		sending, stopSending := context.WithCancelCause(c.Context())
		defer stopSending(nil)
		refusals, watching, err := client.WatchRefusals()
		if err != nil {
			return err
		}
		opts = append(append(opts, watching...), kclient.OnRefusedLogin(stopSending))
		kc, err := client.Connect(c.Context(), append(opts, kgo.MaxBufferedBytes(max(64<<20, 2*int(f.maxBytes))))...)
		if err != nil {
			return err
		}
		defer kc.Close()
		if records, err = f.schedule(c, kc, args[0], records); err != nil {
			return err
		}
		s := &sender{kc: kc, maxBytes: int(f.maxBytes), refusals: refusals, invalid: map[int32]int32{}}
		err = s.sendAll(sending, records)
		if render.IsTerminal(c.ErrOrStderr()) || err != nil {
			fmt.Fprintln(c.ErrOrStderr(), s.summary())
		}
		return kclient.Explain("topic", args[0], err)
	}
	return c
}

func parseHeaders(c *cobra.Command, words []string) ([]kgo.RecordHeader, error) {
	var headers []kgo.RecordHeader
	for _, word := range words {
		name, value, ok := strings.Cut(word, "=")
		if !ok {
			return nil, cli.Usagef(c, "--header wants NAME=VALUE, got %q", word)
		}
		headers = append(headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
	}
	return headers, nil
}
