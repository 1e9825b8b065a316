package broker

import (
	"bytes"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// errorResponse answers a whole request with one error: at the top level if this version has a code there, and otherwise for
// each item of the request. It relies on kmsg giving corresponding fields of a request and its response the same name.
func errorResponse(req kmsg.Request, err error) kmsg.Response {
	resp := req.ResponseKind()
	failure := itemError{codeOf(err), message(err)}
	blank := resp.AppendTo(nil)
	out := reflect.ValueOf(resp).Elem()
	failure.set(out)
	if bytes.Equal(blank, resp.AppendTo(nil)) {
		failure.mirrorLists(out, reflect.ValueOf(req).Elem())
	}
	return resp
}

type itemError struct {
	code    int16
	message *string
}

func (e itemError) set(out reflect.Value) {
	setField(out, "ErrorCode", reflect.ValueOf(e.code))
	setField(out, "ErrorMessage", reflect.ValueOf(e.message))
}

func setField(out reflect.Value, name string, value reflect.Value) {
	if f := out.FieldByName(name); f.IsValid() && f.Type() == value.Type() {
		f.Set(value)
	}
}

// mirrorLists gives each list of a response one failed item for each item of the request's list of that name.
func (e itemError) mirrorLists(out, in reflect.Value) {
	for field, list := range out.Fields() {
		asked := in.FieldByName(field.Name)
		if asked.Kind() != reflect.Slice || list.Kind() != reflect.Slice || field.Type.Elem().Kind() != reflect.Struct {
			continue
		}
		list.Set(reflect.MakeSlice(field.Type, asked.Len(), asked.Len()))
		for i := range asked.Len() {
			e.mirrorItem(list.Index(i), asked.Index(i))
		}
	}
}

func (e itemError) mirrorItem(out, in reflect.Value) {
	if d, ok := out.Addr().Interface().(interface{ Default() }); ok {
		d.Default()
	}
	if in.Kind() == reflect.Struct {
		for field, value := range in.Fields() {
			if value.Kind() != reflect.Struct { // not the tagged fields
				setField(out, field.Name, value)
			}
		}
		e.mirrorLists(out, in)
	} else { // a bare name or partition number
		for field, value := range out.Fields() {
			if field.Type == in.Type() {
				value.Set(in)
				break
			}
		}
	}
	e.set(out)
}
