package recordcmd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
)

// shareBatch is how many records a member acquires at once.
const shareBatch = 500

// runShared reads as a member of a share group. It accepts a record only after it has written it out.
func (f *consumeFlags) runShared(c *cobra.Command, client *kclient.Flags, topic string, format recordFormat, asJSON bool) error {
	for _, name := range []string{"from", "until", "until-end", "read-committed"} {
		if c.Flags().Changed(name) {
			return cli.Usagef(c, "--%s does not apply to a share group; 'tidemark group config' has its start and isolation level", name)
		}
	}
	ctx, refused := c.Context(), make(chan error, 1)
	kc, err := client.Connect(ctx, kgo.ShareGroup(f.group), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.ShareMaxRecords(int32(min(cmp.Or(f.max, shareBatch), shareBatch))), kgo.ShareMaxRecordsStrict(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if !results.Ok() && len(refused) == 0 {
				refused <- results.Error()
			}
		}))
	if err != nil {
		return err
	}
	defer kc.Close()
	topics, err := kadm.NewClient(kc).ListTopics(ctx, topic)
	if err = cmp.Or(err, topics[topic].Err); err != nil {
		return kclient.Explain("topic", topic, err)
	}
	out := bufio.NewWriterSize(c.OutOrStdout(), 64<<10)
	write := printer(out, format, asJSON)
	for read := int64(0); err == nil && ctx.Err() == nil && (f.max == 0 || read < f.max); {
		fetches := kc.PollRecords(ctx, int(max(f.max-read, 0)))
		for r := range fetches.RecordsAll() {
			read, err = read+1, cmp.Or(err, write(r))
		}
		if err = cmp.Or(err, out.Flush()); err != nil {
			kc.MarkAcks(kgo.AckRelease)
		} else if kc.MarkAcks(kgo.AckAccept); ctx.Err() == nil {
			err = kclient.Explain("group", f.group, fetches.Err())
		}
	}
	flushing, cancel := context.WithTimeout(context.WithoutCancel(ctx), kclient.RequestTimeout)
	defer cancel()
	if err = cmp.Or(err, kc.FlushAcks(flushing)); err == nil && len(refused) > 0 {
		err = fmt.Errorf("some records that were printed could not be accepted, and may be delivered again: %w", <-refused)
	}
	return err
}
