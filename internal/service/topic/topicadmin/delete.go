package topicadmin

import (
	"github.com/tidemark-io/tidemark/internal/meta"
	"github.com/tidemark-io/tidemark/internal/service/backend"
	"github.com/tidemark-io/tidemark/internal/service/datadir"
)

// deleteTopic deletes a topic. Once the metadata log has the deletion the topic is gone for good, whenever a crash
// follows. When deleteTopic returns nil, its logs are closed as deleted, and its directories are renamed so that nobody
// opens them; they are removed after the topic's file.delete.delay.ms.
func (a *Admin) deleteTopic(id backend.TopicID) error {
	t, ok := a.meta.View().TopicByID(id)
	if !ok {
		return backend.ErrUnknownTopicID
	}
	defer a.partitions.Lock(t.Name)()
	results, err := a.meta.Propose(a.env.Life,
		meta.PutKv{Key: datadir.DeletingKey(id), Value: []byte(t.Name)},
		meta.DeleteTopic{ID: id},
	)
	if err != nil {
		return err
	}
	if err := results[1].Err(); err != nil {
		return rejected(err)
	}
	a.partitions.Apply(id)
	return nil
}
