package authtest

import (
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Request returns a request of any Kafka API with one item in every list. Every text in it is name, every topic id is id, and it
// is valid enough to reach authorization.
func Request(key, version int16, name string, id [16]byte) kmsg.Request {
	req := kmsg.RequestForKey(key)
	fill(reflect.ValueOf(req).Elem(), name, id)
	req.SetVersion(version)
	switch r := req.(type) {
	case *kmsg.ProduceRequest:
		r.Acks, r.TransactionID = -1, nil
	case *kmsg.MetadataRequest:
		r.Topics[0].TopicID = [16]byte{}
	case *kmsg.DeleteTopicsRequest:
		r.Topics[0].TopicID = [16]byte{}
	case *kmsg.DescribeConfigsRequest:
		r.Resources[0].ResourceType = kmsg.ConfigResourceTypeTopic
	case *kmsg.AlterConfigsRequest:
		r.Resources[0].ResourceType = kmsg.ConfigResourceTypeTopic
	case *kmsg.IncrementalAlterConfigsRequest:
		r.Resources[0].ResourceType = kmsg.ConfigResourceTypeTopic
	case *kmsg.DescribeACLsRequest:
		r.ResourceType, r.Operation, r.PermissionType = kmsg.ACLResourceTypeAny, kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	case *kmsg.CreateACLsRequest:
		c := &r.Creations[0]
		c.ResourceType, c.Operation, c.PermissionType = kmsg.ACLResourceTypeTopic, kmsg.ACLOperationRead, kmsg.ACLPermissionTypeDeny
	case *kmsg.DeleteACLsRequest:
		f := &r.Filters[0]
		f.ResourceType, f.Operation, f.PermissionType = kmsg.ACLResourceTypeAny, kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	}
	return req
}

func fill(v reflect.Value, name string, id [16]byte) {
	switch p := v.Addr().Interface().(type) {
	case *string:
		*p = name
	case **string:
		*p = &name
	case *[16]byte:
		*p = id
	case *[]byte:
		*p = []byte{}
	case interface{ Default() }:
		p.Default()
		for field, value := range v.Fields() {
			if field.Name != "ClusterID" {
				fill(value, name, id)
			}
		}
	default:
		if v.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			fill(v.Index(0), name, id)
		}
	}
}

// Denials returns the distinct codes of authorization failures anywhere in a response, in ascending order.
func Denials(resp kmsg.Response) (codes []int16) {
	var walk func(name string, v reflect.Value)
	walk = func(name string, v reflect.Value) {
		switch {
		case v.Kind() == reflect.Struct:
			for field, value := range v.Fields() {
				walk(field.Name, value)
			}
		case v.Kind() == reflect.Slice:
			for i := range v.Len() {
				walk("", v.Index(i))
			}
		case strings.HasSuffix(name, "ErrorCode") && slices.Contains([]int64{29, 30, 31, 53}, v.Int()):
			codes = append(codes, int16(v.Int()))
		}
	}
	walk("", reflect.ValueOf(resp).Elem())
	slices.Sort(codes)
	return slices.Compact(codes)
}
