// Writes and reads records with one of the two registry clients for Node.js.
//
// Usage: node clients.js confluent|kafkajs JOB, with a job in JSON as test_schema_registry.py describes it.
"use strict";

// Each returns a function that encodes an item of the job's `write`, and one that decodes a record.
const clients = {
  confluent(job) {
    const { createFileRegistry, createMutableRegistry, fromBinary, fromJson, toJson } = require("@bufbuild/protobuf");
    const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
    const sr = require("@confluentinc/schemaregistry");
    const types = createFileRegistry(fromBinary(FileDescriptorSetSchema, Buffer.from(job.files, "base64")));
    const connect = () => new sr.SchemaRegistryClient({ baseURLs: [job.url] });
    const options = { autoRegisterSchemas: true, registry: createMutableRegistry(types) };
    const serializer = new sr.ProtobufSerializer(connect(), sr.SerdeType.VALUE, options);
    const deserializer = new sr.ProtobufDeserializer(connect(), sr.SerdeType.VALUE, {});
    return [
      ({ name, value }) => serializer.serialize(job.topic, fromJson(types.getMessage(name), value)),
      async (data) => {
        const message = await deserializer.deserialize(job.topic, data);
        return { name: message.$typeName, value: toJson(types.getMessage(message.$typeName), message) };
      },
    ];
  },

  kafkajs(job) {
    const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
    const connect = () => new SchemaRegistry({ host: job.url });
    return [
      async ({ type, name, referenced, schema, value }) => {
        const registry = connect();
        const subject = `${job.topic}-${type}`;
        await registry.register({ type, schema: referenced }, { subject: `${subject}-part` });
        const references = [{ name, subject: `${subject}-part`, version: 1 }];
        const { id } = await registry.register({ type, schema, references }, { subject });
        return registry.encode(id, value);
      },
      (data) => connect().decode(data),
    ];
  },
};

async function main(client, job) {
  const [encode, decode] = clients[client](job);
  const written = [];
  const read = [];
  for (const item of job.write) {
    written.push((await encode(item)).toString("base64"));
  }
  for (const data of [...written, ...job.read]) {
    read.push(await decode(Buffer.from(data, "base64")));
  }
  console.log(JSON.stringify({ written, read }));
}

main(process.argv[2], JSON.parse(process.argv[3]));
