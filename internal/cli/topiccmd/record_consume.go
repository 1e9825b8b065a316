package topiccmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/internal/cli/render"
)

// consumeFlags are the flags of `tidemark consume`.
type consumeFlags struct {
	from       string
	until      string
	untilEnd   bool
	partitions []int32
	max        int64
	keys       bool
	headers    bool
	format     string
	null       string
	committed  bool
	group      string
	protocol   string
	schemas    schemaFlags
}

// NewConsume returns the command `tidemark consume`.
func NewConsume() *cobra.Command {
	var f consumeFlags
	c := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Read records to standard output, one a line",
		Long: `Read records to standard output, one a line, from the start, and wait for new ones. With --until or --until-end it stops
once everything before that PLACE has been read. The end is where it was when the command began.

With --group it reads as a member of a consumer group and commits what it has printed. --from then applies to partitions
without a committed offset.

Avro, Protobuf and JSON Schema records are printed as JSON if the server's registry has their schema. --registry
names another.

` + kclient.PlaceHelp + `

--format prints records as kcat's -f does:
` + formatHelp,
		Example: `  tidemark consume orders --until-end
  tidemark consume orders --from -1h --until now --output json
  tidemark consume orders --partition 3 --from 4711 --max 1 --keys
  tidemark consume orders -e -f '%p/%o at %T: %k=%s\n'`,
		Args: cli.Exactly("TOPIC"),
	}
	client := kclient.AddFlags(c)
	c.ValidArgsFunction = kclient.OnlyFirst(client.CompleteTopics)
	c.Flags().StringVar(&f.from, "from", "start", "where to start")
	cli.NameValue(c.Flags(), "from", "PLACE")
	c.Flags().StringVar(&f.until, "until", "", "stop before this `PLACE` (default wait for new records)")
	c.Flags().BoolVarP(&f.untilEnd, "until-end", "e", false, "the same as --until end")
	c.Flags().Int32SliceVarP(&f.partitions, "partition", "p", nil, "partitions to read (default all)")
	cli.NameValue(c.Flags(), "partition", "N,...")
	c.Flags().Int64VarP(&f.max, "max", "n", 0, "stop after `N` records; 0 is no limit")
	c.Flags().BoolVarP(&f.keys, "keys", "k", false, "print the key and a tab before each value")
	c.Flags().BoolVar(&f.headers, "headers", false, "print the headers and a tab before each value")
	c.Flags().StringVarP(&f.format, "format", "f", "", "how to print a record, see above")
	cli.NameValue(c.Flags(), "format", "FORMAT")
	c.Flags().StringVarP(&f.null, "null", "Z", "", "print `TEXT` for null")
	c.Flags().BoolVar(&f.committed, "read-committed", false, "read only records of committed transactions")
	c.Flags().StringVarP(&f.group, "group", "g", "", "read as a member of this consumer `GROUP`")
	cli.AddWordFlag(c, &f.protocol, "group-protocol", "", "the protocol of --group", "classic", "consumer", "share")
	f.schemas.addToConsume(c)
	output := cli.AddOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		asJSON, err := output.JSON(c)
		if err != nil {
			return err
		}
		if err := f.check(c, asJSON); err != nil {
			return err
		}
		span, err := f.span(c, time.Now())
		if err != nil {
			return err
		}
		format, err := f.recordFormat(c)
		if err != nil {
			return err
		}
		if f.protocol == "share" {
			return f.runShared(c, client, args[0], format, asJSON)
		}
		return f.run(c, client, args[0], span, format, asJSON)
	}
	return c
}

func (f *consumeFlags) span(c *cobra.Command, now time.Time) (kclient.Span, error) {
	s := kclient.Span{Partitions: f.partitions, Max: f.max, Committed: f.committed}
	var err error
	if s.From, err = kclient.ParsePlace(c, "from", f.from, now); err != nil {
		return s, err
	}
	until := f.until
	if f.untilEnd {
		if until != "" {
			return s, cli.Usagef(c, "--until and --until-end exclude each other")
		}
		until = "end"
	}
	if until == "" {
		return s, nil
	}
	s.Bounded = true
	s.Until, err = kclient.ParsePlace(c, "until", until, now)
	return s, err
}

// recordFormat returns the format of text output: that of --format, or the one that the simpler flags make.
func (f *consumeFlags) recordFormat(c *cobra.Command) (recordFormat, error) {
	text := f.format
	if text == "" {
		if f.headers {
			text += `%h\t`
		}
		if f.keys {
			text += `%k\t`
		}
		text += `%s\n`
	} else if f.keys || f.headers {
		return nil, cli.Usagef(c, "--format says everything: leave out --keys and --headers")
	}
	format, err := parseFormat(text, f.null)
	if err != nil {
		return nil, cli.Usagef(c, "--format cannot be %q: %v\n%s", f.format, err, formatHelp)
	}
	if render.IsTerminal(c.OutOrStdout()) {
		format = format.escaped()
	}
	return format, nil
}

func (f *consumeFlags) run(c *cobra.Command, client *kclient.Flags, topic string, s kclient.Span, format recordFormat, asJSON bool) error {
	ctx := c.Context()
	isolation := kgo.ReadUncommitted()
	if f.committed {
		isolation = kgo.ReadCommitted()
	}
	// Control records are requested so that the end of a partition that ends in one is noticed; they are not printed.
	opts := []kgo.Opt{kgo.FetchIsolationLevel(isolation), kgo.FetchMaxWait(500 * time.Millisecond), kgo.KeepControlRecords()}
	reading, stopReading := context.WithCancelCause(ctx)
	defer stopReading(nil)
	kc, err := client.Connect(ctx, append(opts, kclient.OnRefusedLogin(stopReading))...)
	if err != nil {
		return err
	}
	defer kc.Close()
	r, err := kclient.NewReader(ctx, kc, topic, s)
	if err != nil {
		return err
	}
	for _, held := range r.Held {
		cli.Warnf(c, "partition %d: an open transaction holds back the records from offset %d on", held.Partition, held.From)
	}
	out := bufio.NewWriterSize(c.OutOrStdout(), 64<<10)
	if r.Print, err = f.schemas.decoding(c, client, asJSON || f.format != "", printer(out, format, asJSON)); err != nil {
		return err
	}
	if f.group != "" {
		if f.protocol == "consumer" {
			opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.CooperativeStickyBalancer())) // asks for "uniform"
		}
		leave, err := r.Join(ctx, client, f.group, opts...)
		if err != nil {
			return err
		}
		defer leave()
	}
	err = r.Run(reading, out)
	switch canceled := errors.Is(err, context.Canceled); {
	case canceled && ctx.Err() == nil && reading.Err() != nil:
		err = context.Cause(reading)
	case canceled:
		err = nil // the user ended it
	}
	return errors.Join(cmp.Or(f.wrongGroupType(err), kclient.Explain("topic", topic, err)), out.Flush())
}

// wrongGroupType explains the errors with which a group of another type refuses a member. It returns nil for other errors.
func (f *consumeFlags) wrongGroupType(err error) error {
	if !errors.Is(err, kerr.GroupIDNotFound) && !errors.Is(err, kerr.InconsistentGroupProtocol) {
		return nil
	}
	return fmt.Errorf("group %q cannot be joined with --group-protocol %s; 'tidemark group list' shows its type and protocol",
		f.group, f.protocol)
}

// printer returns the function that writes one record.
func printer(w io.Writer, format recordFormat, asJSON bool) func(*kgo.Record) error {
	if asJSON {
		enc := render.NewJSONEncoder(w)
		return func(r *kgo.Record) error { return enc.Encode(newJSONRecord(r)) }
	}
	var line []byte
	return func(r *kgo.Record) error {
		line = format.append(line[:0], r)
		_, err := w.Write(line)
		return err
	}
}

// check refuses flags that would have no effect.
func (f *consumeFlags) check(c *cobra.Command, asJSON bool) error {
	switch {
	case f.protocol != "classic" && f.protocol != "consumer" && f.protocol != "share":
		return cli.Usagef(c, "--group-protocol is classic, consumer or share, not %q", f.protocol)
	case f.group == "" && c.Flags().Changed("group-protocol"):
		return cli.Usagef(c, "--group-protocol needs --group")
	case f.max < 0:
		return cli.Usagef(c, "--max is 0 or more, not %d; the last records are --from %[1]d", f.max)
	case asJSON && f.format != "":
		return cli.Usagef(c, "--format and --output json exclude each other")
	}
	return cmp.Or(cli.Exclusive(c, "group", "partition"), checkNull(c, f.null))
}
