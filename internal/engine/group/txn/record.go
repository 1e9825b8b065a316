package txn

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/tidemark-io/tidemark/internal/engine/group/records"
)

// Record is a record of __transaction_state, in Kafka's format. Version 1 of the value is written; it is flexible.
//
//	key    │ type int16 = 0 │ transactional id string │
//	value  │ version int16 │ producer id int64 │ epoch int16 │ timeout int32 │ status int8 │
//	       │ topics? [name string, partitions [int32]] │ updated int64 │ started int64 │
//	tags   0 previous producer id, 1 next producer id, 2 client transaction version
type Record struct {
	ID    string
	State *State // nil for a tombstone
}

const (
	valueVersion   = 1
	bumpingVersion = 2 // the transaction version from which every transaction ends with an epoch bump
)

// Encode returns the key and the value, which is nil for a tombstone.
func (r Record) Encode() (key, value []byte) {
	key = (&kmsg.TxnMetadataKey{TransactionalID: r.ID}).AppendTo(make([]byte, 0, 4+len(r.ID)))
	s := r.State
	if s == nil {
		return key, nil
	}
	v := kmsg.TxnMetadataValue{
		Version: valueVersion, ProducerID: s.Producer.ID, ProducerEpoch: s.Producer.Epoch, TimeoutMillis: s.TimeoutMs,
		State: kmsg.TransactionState(s.Status), LastUpdateTimestamp: s.UpdatedMs, StartTimestamp: s.StartedMs,
		PreviousProducerID: s.PreviousID, NextProducerID: s.NextID, NextProducerEpoch: -1,
	}
	if s.EpochBumped {
		v.ClientTransactionVersion = bumpingVersion
	}
	if s.Status != Empty {
		v.Topics = []kmsg.TxnMetadataValueTopic{} // Kafka expects null only when Empty
	}
	ByTopic(s.Partitions, func(topic string, indexes []int32) {
		v.Topics = append(v.Topics, kmsg.TxnMetadataValueTopic{Topic: topic, Partitions: indexes})
	})
	return key, v.AppendTo(make([]byte, 0, 128))
}

// Decode is the inverse of [Record.Encode]. The record keeps no reference to the bytes. It returns the errors of
// records.Decode.
func Decode(key, value []byte) (Record, error) {
	if len(key) >= 2 && binary.BigEndian.Uint16(key) != 0 {
		return Record{}, records.ErrUnknownType
	}
	var k kmsg.TxnMetadataKey
	if err := k.ReadFrom(key); err != nil {
		return Record{}, fmt.Errorf("%w: TransactionLog key: %w", records.ErrMalformed, err)
	}
	if value == nil {
		return Record{ID: k.TransactionalID}, nil
	}
	var v kmsg.TxnMetadataValue
	err := v.ReadFrom(value)
	switch status := Status(v.State); {
	case v.Version < 0 || v.Version > valueVersion:
		return Record{}, &records.VersionError{Record: "TransactionLog", Found: v.Version, Newest: valueVersion}
	case err != nil:
		return Record{}, fmt.Errorf("%w: TransactionLog value: %w", records.ErrMalformed, err)
	case status < Empty || status > Dead:
		return Record{}, fmt.Errorf("%w: transaction status %d", records.ErrMalformed, v.State)
	}
	s := &State{
		Producer: Producer{v.ProducerID, v.ProducerEpoch}, PreviousID: v.PreviousProducerID, NextID: v.NextProducerID,
		Status: Status(v.State), EpochBumped: v.ClientTransactionVersion >= bumpingVersion,
		TimeoutMs: v.TimeoutMillis, StartedMs: v.StartTimestamp, UpdatedMs: v.LastUpdateTimestamp,
	}
	for _, t := range v.Topics {
		for _, index := range t.Partitions {
			s.Partitions = append(s.Partitions, Partition{Topic: t.Topic, Partition: index})
		}
	}
	s.Partitions = sortedSet(s.Partitions)
	return Record{k.TransactionalID, s}, nil
}
