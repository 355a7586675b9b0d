// Encodes or decodes one JSON Schema record that has a reference, with franz-go's sr package.
//
// Usage: PROGRAM URL encode JSON, which prints hex; or PROGRAM URL decode HEX, which prints JSON.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/sr"
)

type order struct {
	Customer struct {
		Name string `json:"name"`
	} `json:"customer"`
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	ctx, client := context.Background(), must(sr.NewClient(sr.URLs(os.Args[1])))
	var serde sr.Serde
	var value order
	if os.Args[2] == "encode" {
		customer := must(client.CreateSchema(ctx, "go/customer", sr.Schema{
			Type:   sr.TypeJSON,
			Schema: `{"type": "object", "properties": {"name": {"type": "string"}}}`,
		}))
		created := must(client.CreateSchema(ctx, "go-value", sr.Schema{
			Type:       sr.TypeJSON,
			Schema:     `{"type": "object", "properties": {"customer": {"$ref": "customer.json"}}}`,
			References: []sr.SchemaReference{{Name: "customer.json", Subject: customer.Subject, Version: customer.Version}},
		}))
		must(0, client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, "go-value")[0].Err)
		serde.Register(created.ID, order{}, sr.EncodeFn(json.Marshal))
		must(0, json.Unmarshal([]byte(os.Args[3]), &value))
		fmt.Println(hex.EncodeToString(must(serde.Encode(value))))
		return
	}
	data := must(hex.DecodeString(os.Args[3]))
	id, _, err := serde.DecodeID(data)
	reference := must(client.SchemaByID(ctx, must(id, err))).References[0]
	users := must(client.SchemaReferences(ctx, reference.Subject, reference.Version))
	if len(users) != 1 || users[0].ID != id || client.Compatibility(ctx, "go-value")[0].Level != sr.CompatFull {
		panic(fmt.Sprint("the reference or the config is lost: ", users))
	}
	serde.Register(id, order{}, sr.DecodeFn(json.Unmarshal))
	must(0, serde.Decode(data, &value))
	fmt.Println(string(must(json.Marshal(value))))
}
