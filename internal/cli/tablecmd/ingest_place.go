package tablecmd

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemark-io/tidemark/internal/base/cmdline"
	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/cli/kclient"
	"github.com/tidemark-io/tidemark/tableclient/protocol"
)

const placeHelp = kclient.PlaceHelp + `
It may also be an offset for each partition: 0:2,1:5 or 0=2,1=5. A single pair such as 1:30 is a time, unlike 1=30.`

// placeFlags say where an ingestion starts.
type placeFlags struct{ from, group string }

func addPlaceFlags(c *cobra.Command, defaultPlace, verb string) *placeFlags {
	p := &placeFlags{}
	c.Flags().StringVar(&p.from, "from", defaultPlace, verb+" at this `PLACE` of each partition")
	c.Flags().StringVar(&p.group, "from-group", "", verb+" at the offsets that this consumer `GROUP` has committed")
	return p
}

func (p *placeFlags) isGiven(c *cobra.Command) bool {
	return c.Flags().Changed("from") || c.Flags().Changed("from-group")
}

func (p *placeFlags) parse(c *cobra.Command) (protocol.Place, error) {
	if c.Flags().Changed("from-group") {
		if c.Flags().Changed("from") || p.group == "" {
			return protocol.Place{}, cli.Usagef(c, "--from-group takes the name of a group, and does not go with --from")
		}
		return protocol.Place{Group: p.group}, nil
	}
	place, err := kclient.ParsePlace(c, "from", p.from, time.Now())
	items, _ := cmdline.Words.Split(p.from) // what is no list has no pairs
	pairs := strings.Join(items, ",")
	arePairs := regexp.MustCompile(`^\d+[:=]\d+(,\d+[:=]\d+)*$`).MatchString(pairs)
	if err != nil && arePairs {
		return parseOffsets(c, pairs)
	}
	if arePairs {
		_, _ = fmt.Fprintf(c.ErrOrStderr(), "--from %s is a time of day; a partition's offset is written %s\n", p.from, strings.Replace(p.from, ":", "=", 1))
	}
	return place.Protocol(), err
}

func parseOffsets(c *cobra.Command, pairs string) (protocol.Place, error) {
	offsets := protocol.PartitionOffsets{}
	for pair := range strings.SplitSeq(strings.ReplaceAll(pairs, "=", ":"), ",") {
		left, right, _ := strings.Cut(pair, ":")
		partition, partitionErr := strconv.ParseInt(left, 10, 32)
		offset, offsetErr := strconv.ParseInt(right, 10, 64)
		if partitionErr != nil || offsetErr != nil {
			return protocol.Place{}, cli.Usagef(c, "--from: %s is too large for a partition and an offset", pair)
		}
		if _, twice := offsets[int32(partition)]; twice {
			return protocol.Place{}, cli.Usagef(c, "--from names partition %d twice", partition)
		}
		offsets[int32(partition)] = offset
	}
	return protocol.Place{Offsets: &offsets}, nil
}
