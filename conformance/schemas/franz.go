// Three formats there and back with franz-go's sr, which frames payloads and leaves their encoding to its user.
// clients.py runs this.
package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

type format struct {
	name    string
	schema  sr.Schema
	path    []int
	payload []byte
}

// Each payload is an order with the id 7.
var formats = []format{
	{"avro", sr.Schema{Type: sr.TypeAvro, Schema: `{"type":"record","name":"Go","fields":[{"name":"id","type":"int"}]}`}, nil, []byte{14}},
	{"protobuf", sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message A {} message Go { int32 id = 1; }`}, []int{1}, []byte{8, 7}},
	{"json", sr.Schema{Type: sr.TypeJSON, Schema: `{"type":"object","required":["id"]}`}, nil, []byte(`{"id":7}`)},
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func expect(holds bool, found any) {
	if !holds {
		panic(fmt.Sprintf("unexpected: %+v", found))
	}
}

func thereAndBack(ctx context.Context, registry *sr.Client, one format) {
	topic := "franz-" + one.name
	created := must(registry.CreateSchema(ctx, topic+"-value", one.schema))
	expect(must(registry.LookupSchema(ctx, topic+"-value", one.schema)).ID == created.ID, created)
	client := must(kgo.NewClient(kgo.SeedBrokers(os.Getenv("BOOTSTRAP")), kgo.ConsumeTopics(topic)))
	defer client.Close()
	var header sr.ConfluentHeader
	value := append(must(header.AppendEncode(nil, created.ID, one.path)), one.payload...)
	must(client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).First())
	id, rest, err := header.DecodeID(client.PollRecords(ctx, 1).Records()[0].Value)
	expect(err == nil && bytes.HasSuffix(rest, one.payload), err)
	expect(must(registry.SchemaByID(ctx, id)).Type == one.schema.Type, id)
}

func administer(ctx context.Context, registry *sr.Client) {
	const subject = ":.go:moved"
	schema := sr.Schema{Schema: `"string"`}
	mode := registry.SetMode(ctx, sr.ModeImport, subject)[0]
	expect(mode.Err == nil && registry.Mode(ctx, subject)[0].Mode == sr.ModeImport, mode)
	expect(must(registry.RegisterSchema(ctx, subject, schema, 500, 3)) == 500, "the id")
	expect(registry.ResetMode(ctx, subject)[0].Err == nil, "the reset")
	level := registry.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, subject)[0]
	expect(level.Err == nil && registry.Compatibility(ctx, subject)[0].Level == sr.CompatFull, level)
	checked := must(registry.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, sr.Schema{Schema: `"int"`}))
	expect(!checked.Is && len(checked.Messages) > 0, checked)
	inside := sr.InContext(ctx, ".go")
	expect(must(registry.SchemaByID(inside, 500)).Schema == schema.Schema, "the schema in its context")
	expect(len(must(registry.AllSchemas(ctx))) > len(formats), "all schemas")
	expect(must(registry.DeleteSubject(ctx, subject, sr.SoftDelete))[0] == 3, "the versions")
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Second)
	registry, code := must(sr.NewClient(sr.URLs(os.Getenv("REGISTRY")))), 0
	check := func(name string, body func()) {
		defer func() {
			if fault := recover(); fault != nil {
				fmt.Printf("not ok franz-go: %s: %v\n", name, fault)
				code = 1
			}
		}()
		body()
		fmt.Println("ok franz-go:", name)
	}
	for _, one := range formats {
		check(one.name, func() { thereAndBack(ctx, registry, one) })
	}
	check("modes, imports, levels and contexts", func() { administer(ctx, registry) })
	cancel()
	os.Exit(code)
}
