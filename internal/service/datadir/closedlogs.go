package datadir

import (
	"errors"
	"fmt"
	"path"

	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/kafkalog"
)

// closedLogsFile is the name of the file that spares a start after a clean stop reading the logs.
const closedLogsFile = "tidemark.closed-logs"

// closedKey is whose log it is. A topic that is made again under the same name has another id.
type closedKey struct {
	topic meta.TopicID
	index int32
}

// readClosedLogs reads what the logs were when the last process closed them. That only makes starts quicker, so a damaged
// file is kept aside if there is room, and the logs are looked at. One that a newer version wrote is refused. It goes with the
// marker of the clean stop, without which nothing in it is believed.
func (d *Dir) readClosedLogs() error {
	closed, err := d.closedLogs()
	if isSpoilt(err) || errors.Is(err, errSpoiltSummary) {
		if err := d.keep(d.Path, closedLogsFile, err); err != nil {
			d.log.Warn("a damaged file is ignored", "error", err)
		}
		return nil
	}
	d.closed = closed
	return err
}

// errSpoiltSummary says that the file is whole and what it says of a log is not.
var errSpoiltSummary = errors.New("what it says of a log is damaged")

func (d *Dir) closedLogs() (map[closedKey]*kafkalog.Summary, error) {
	logs, err := d.Root.ClosedLogs()
	if err != nil {
		return nil, err
	}
	closed := make(map[closedKey]*kafkalog.Summary, len(logs))
	for _, l := range logs {
		s := new(kafkalog.Summary)
		var newer *kafkalog.UnsupportedVersionError
		switch err := s.UnmarshalBinary(l.Summary); {
		case errors.As(err, &newer):
			return nil, fmt.Errorf("%s: %w", path.Join(d.Path, closedLogsFile), err)
		case err != nil:
			return nil, fmt.Errorf("%w: partition %d of topic id %s: %w", errSpoiltSummary, l.Partition, l.Topic, err)
		}
		closed[closedKey{meta.TopicID(l.Topic), l.Partition}] = s
	}
	return closed, nil
}

// TakeSummary returns, once, what a log was when the last process closed it, or nil. It is not safe for concurrent use.
func (d *Dir) TakeSummary(topic meta.TopicID, index int32) *kafkalog.Summary {
	key := closedKey{topic, index}
	defer delete(d.closed, key)
	return d.closed[key]
}
