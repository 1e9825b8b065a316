package auth

import "strconv"

// Operation is an ACL operation. The values are defined by the Kafka protocol.
type Operation int8

// The operations. AnyOperation is valid only in a [Filter].
const (
	AnyOperation Operation = iota + 1
	All
	Read
	Write
	Create
	Delete
	Alter
	Describe
	ClusterAction
	DescribeConfigs
	AlterConfigs
	IdempotentWrite
	CreateTokens
	DescribeTokens
	TwoPhaseCommit
)

func (o Operation) String() string {
	return enumName(int8(o), "Any", "All", "Read", "Write", "Create", "Delete", "Alter", "Describe", "ClusterAction",
		"DescribeConfigs", "AlterConfigs", "IdempotentWrite", "CreateTokens", "DescribeTokens", "TwoPhaseCommit")
}

// ResourceType is the kind of a resource. The values are defined by the Kafka protocol.
type ResourceType int8

// The resource types. AnyResource is valid only in a [Filter]. Tables are of type TopicResource.
const (
	AnyResource ResourceType = iota + 1
	TopicResource
	GroupResource
	ClusterResource
	TransactionalIDResource
	DelegationTokenResource
	UserResource
)

func (t ResourceType) String() string {
	return enumName(int8(t), "Any", "Topic", "Group", "Cluster", "TransactionalId", "DelegationToken", "User")
}

// Operations returns the operations that apply to resources of this type. The caller must not modify the slice.
func (t ResourceType) Operations() []Operation { return operationsByType[t] }

var operationsByType = map[ResourceType][]Operation{
	TopicResource:           {Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs},
	GroupResource:           {Read, Delete, Describe, DescribeConfigs, AlterConfigs},
	ClusterResource:         {Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite},
	TransactionalIDResource: {Write, Describe, TwoPhaseCommit},
	DelegationTokenResource: {Describe},
	UserResource:            {CreateTokens, DescribeTokens},
}

// Resource is something that a principal acts on.
type Resource struct {
	Type ResourceType
	Name string
}

func (r Resource) String() string { return r.Type.String() + " " + strconv.Quote(r.Name) }

// ClusterName is the only name of the cluster resource.
const ClusterName = "kafka-cluster"

// Cluster returns the cluster resource.
func Cluster() Resource { return Resource{ClusterResource, ClusterName} }

// Topic returns the resource of a topic or a table.
func Topic(name string) Resource { return Resource{TopicResource, name} }

// Group returns the resource of a group of any kind.
func Group(name string) Resource { return Resource{GroupResource, name} }

// TransactionalID returns the resource of a transactional id.
func TransactionalID(name string) Resource { return Resource{TransactionalIDResource, name} }

// enumName names a value of an enumeration that starts at 1.
func enumName(v int8, names ...string) string {
	if v < 1 || int(v) > len(names) {
		return "Unknown(" + strconv.Itoa(int(v)) + ")"
	}
	return names[v-1]
}
