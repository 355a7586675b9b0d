// Writes and reads Protobuf records with confluent-kafka-go's serializer.
//
// The one argument is a job in JSON, as test_schema_registry.py describes it. The result is printed as JSON.
package main

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type named struct {
	Name  string          `json:"name"`
	Value json.RawMessage `json:"value"`
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	var job struct {
		URL, Topic string
		Files      []byte
		Write      []named
		Read       [][]byte
	}
	var files descriptorpb.FileDescriptorSet
	must(0, json.Unmarshal([]byte(os.Args[1]), &job))
	must(0, proto.Unmarshal(job.Files, &files))
	types := dynamicpb.NewTypes(must(protodesc.NewFiles(&files)))
	create := func(_ string, name string) (any, error) {
		return must(types.FindMessageByName(protoreflect.FullName(name))).New().Interface(), nil
	}
	client := must(schemaregistry.NewClient(schemaregistry.NewConfig(job.URL)))
	serializer := must(protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig()))
	deserializer := must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
	deserializer.MessageFactory = create

	written, read := [][]byte{}, []named{}
	for _, one := range job.Write {
		message := must(create("", one.Name)).(proto.Message)
		must(0, protojson.Unmarshal(one.Value, message))
		written = append(written, must(serializer.Serialize(job.Topic, message)))
	}
	for _, data := range append(written, job.Read...) {
		message := must(deserializer.Deserialize(job.Topic, data)).(proto.Message)
		read = append(read, named{string(proto.MessageName(message)), must(protojson.Marshal(message))})
	}
	fmt.Println(string(must(json.Marshal(map[string]any{"written": written, "read": read}))))
}
