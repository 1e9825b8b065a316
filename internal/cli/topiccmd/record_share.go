package topiccmd

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
)

const (
	shareBatch  = 500             // records acquired at once
	shareOutage = 2 * time.Minute // for which failed fetches are retried
)

// runShared reads as a member of a share group. It accepts a record only after it has written it out.
func (f *consumeFlags) runShared(c *cobra.Command, client *kclient.Flags, topic string, format recordFormat, asJSON bool) error {
	for _, name := range []string{"from", "until", "until-end", "read-committed"} {
		if c.Flags().Changed(name) {
			return cli.Usagef(c, "--%s does not apply to a share group; 'tidemark group config' has its start and isolation level", name)
		}
	}
	ctx := c.Context()
	kc, err := client.Connect(ctx)
	if err != nil {
		return err
	}
	defer kc.Close()
	topics, err := kadm.NewClient(kc).ListTopics(ctx, topic)
	if err = cmp.Or(err, topics[topic].Err); err != nil {
		return kclient.Explain("topic", topic, err)
	}
	out := bufio.NewWriterSize(c.OutOrStdout(), 64<<10)
	write, err := f.schemas.decoding(c, client, asJSON || f.format != "", printer(out, format, asJSON))
	if err != nil {
		return err
	}
	member := newShareMember(kc, f.group, topic)
	defer func() {
		ctx, cancel := finishing(ctx)
		defer cancel()
		member.leave(ctx)
	}()
	var refused error
	for left, worked := cmp.Or(f.max, math.MaxInt64), time.Now(); left > 0 && ctx.Err() == nil; {
		fetching, cancel := context.WithTimeout(ctx, kclient.RequestTimeout)
		d, failure := member.fetch(fetching, int32(min(left, shareBatch)))
		cancel()
		for _, r := range d.records {
			left, err = left-1, cmp.Or(err, write(r))
		}
		if err = cmp.Or(err, out.Flush()); err != nil {
			return err
		}
		accepting, cancel := finishing(ctx)
		refused = cmp.Or(refused, member.accept(accepting, d))
		cancel()
		switch {
		case failure == nil || len(d.records) > 0 || ctx.Err() != nil:
			worked = time.Now()
		case isFinal(failure) || time.Since(worked) > shareOutage:
			return cmp.Or(f.wrongGroupType(failure), kclient.Explain("group", f.group, failure))
		default:
			<-time.After(shareWait)
		}
	}
	if refused != nil {
		return fmt.Errorf("some records that were printed could not be accepted, and may be delivered again: %w", refused)
	}
	return nil
}

// finishing returns the context of a request that is sent even after an interrupt.
func finishing(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), kclient.RequestTimeout)
}

// isFinal reports whether neither a retry nor joining again helps.
func isFinal(err error) bool {
	code, ok := errors.AsType[*kerr.Error](err)
	return (ok && !code.Retriable && code != kerr.UnknownMemberID && code != kerr.FencedMemberEpoch) || errors.Is(err, errUnreadable)
}
