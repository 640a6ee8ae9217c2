package main

import (
	"context"
	"crypto/md5"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/tags"
)

type object = map[string]any

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func printJSON(value any) { fmt.Println(string(must(json.Marshal(value)))) }

// methods names those of Client, and those that Core adds or replaces.
func methods() (names []string) {
	for method := range reflect.TypeOf(minio.Core{}).Methods() {
		own := reflect.ValueOf(client).MethodByName(method.Name)
		if own.IsValid() {
			names = append(names, method.Name)
		}
		if !own.IsValid() || own.Type() != reflect.ValueOf(minio.Core{Client: client}).Method(method.Index).Type() {
			names = append(names, "Core."+method.Name)
		}
	}
	return names
}

// call runs a step, and returns its first result. It adds the context, and zero values for the arguments that are left out.
func call(step string, args ...any) (first any) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	name, isCore := strings.CutPrefix(strings.Fields(step)[0], "Core.")
	method := reflect.ValueOf(client).MethodByName(name)
	if isCore {
		method = reflect.ValueOf(minio.Core{Client: client}).MethodByName(name)
	}
	kind := method.Type()
	if kind.In(0) == reflect.TypeFor[context.Context]() {
		args = append([]any{ctx}, args...)
	}
	var in []reflect.Value
	for _, arg := range args {
		in = append(in, reflect.ValueOf(arg))
	}
	for len(in) < kind.NumIn() && !kind.IsVariadic() {
		in = append(in, reflect.Zero(kind.In(len(in))))
	}
	out := method.Call(in)
	first = out[0].Interface()
	defer func() {
		if failure := recover(); failure != nil {
			code := fmt.Sprint(failure)
			if refusal, ok := errors.AsType[minio.ErrorResponse](failure.(error)); ok {
				code = refusal.Code
			}
			printJSON(object{"step": step, "error": code, "message": fmt.Sprint(failure)})
		}
	}()
	if last := out[len(out)-1]; last.Type() == reflect.TypeFor[error]() {
		plain(last)
		out = out[:len(out)-1]
	}
	if strings.HasPrefix(name, "Listen") {
		out[0], _ = out[0].Recv()
	}
	var results []any
	for _, value := range out {
		results = append(results, plain(value))
	}
	if len(results) == 1 || name == "PresignedPostPolicy" {
		printJSON(object{"step": step, "result": results[len(results)-1]})
	} else {
		printJSON(object{"step": step, "result": results})
	}
	return first
}

// plain reads a result to its end, and panics with any error in it.
func plain(value reflect.Value) any {
	if value.IsZero() {
		return nil
	}
	switch it := value.Interface().(type) {
	case minio.RemoveObjectError:
		return object{"name": it.ObjectName, "versionId": it.VersionID, "code": minio.ToErrorResponse(it.Err).Code}
	case error:
		panic(it)
	case xml.Name:
		return nil
	case time.Time:
		return it
	case *url.URL:
		return it.String()
	case *tags.Tags:
		return it.ToMap()
	case io.Reader:
		return object{"md5": fmt.Sprintf("%x", md5.Sum(must(io.ReadAll(it))))}
	}
	var items []any
	switch kind := value.Type(); {
	case kind.Kind() == reflect.Pointer:
		return plain(value.Elem())
	case kind.Kind() == reflect.Struct:
		fields := object{}
		for field, it := range value.Fields() {
			if field.IsExported() {
				fields[field.Name] = plain(it)
			}
		}
		return fields
	case kind.Kind() == reflect.Slice:
		for _, it := range value.Seq2() {
			items = append(items, plain(it))
		}
	case kind.Kind() == reflect.Func && kind.CanSeq2():
		for it, err := range value.Seq2() {
			plain(err)
			items = append(items, plain(it))
		}
	case kind.Kind() == reflect.Func || kind.Kind() == reflect.Chan:
		for it := range value.Seq() {
			items = append(items, plain(it))
		}
	default:
		return value.Interface()
	}
	return items
}
