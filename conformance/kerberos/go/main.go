// Logs in by Kerberos with sarama or franz-go, produces one record to the first partition of a topic, and prints the
// record that it reads at that offset. Both clients use gokrb5, whose last token always has the sequence number 0.
//
// usage: logins [FLAGS] sarama|franz-go
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"log"
	"os"

	"github.com/IBM/sarama"
	krbclient "github.com/jcmturner/gokrb5/v8/client"
	krbconfig "github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
)

var (
	broker     = flag.String("broker", "", "the host and port of a broker")
	service    = flag.String("service", "kafka", "the first part of the broker's principal")
	user       = flag.String("user", "", "the client's principal, without its realm")
	realm      = flag.String("realm", "", "the client's realm")
	keytabPath = flag.String("keytab", "", "the client's keytab")
	caPath     = flag.String("ca", "", "the PEM file of the broker's CA; without it, the client uses no TLS")
	topic      = flag.String("topic", "", "a topic that exists")
)

func main() {
	flag.Parse()
	switch name := flag.Arg(0); name {
	case "sarama":
		fmt.Println(withSarama(name))
	case "franz-go":
		fmt.Println(withFranz(name))
	default:
		log.Fatal("name a client: sarama or franz-go")
	}
}

func withSarama(value string) string {
	config := sarama.NewConfig()
	config.Net.TLS.Enable = *caPath != ""
	config.Net.TLS.Config = tlsConfig()
	config.Net.SASL.Enable = true
	config.Net.SASL.Mechanism = sarama.SASLTypeGSSAPI
	config.Net.SASL.GSSAPI = sarama.GSSAPIConfig{
		AuthType:           sarama.KRB5_KEYTAB_AUTH,
		KeyTabPath:         *keytabPath,
		KerberosConfigPath: os.Getenv("KRB5_CONFIG"),
		ServiceName:        *service,
		Username:           *user,
		Realm:              *realm,
	}
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	client := must(sarama.NewClient([]string{*broker}, config))
	producer := must(sarama.NewSyncProducerFromClient(client))
	partition, offset, err := producer.SendMessage(&sarama.ProducerMessage{Topic: *topic, Value: sarama.StringEncoder(value)})
	check(err)
	consumer := must(sarama.NewConsumerFromClient(client))
	message := <-must(consumer.ConsumePartition(*topic, partition, offset)).Messages()
	return string(message.Value)
}

func withFranz(value string) string {
	config := must(krbconfig.Load(os.Getenv("KRB5_CONFIG")))
	tickets := krbclient.NewWithKeytab(*user, *realm, must(keytab.Load(*keytabPath)), config)
	client := must(kgo.NewClient(
		kgo.SeedBrokers(*broker),
		kgo.DialTLSConfig(tlsConfig()),
		kgo.SASL(kerberos.Auth{Client: tickets, Service: *service}.AsMechanism()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	))
	ctx := context.Background()
	// A producer would retry a refused login for ever.
	check(client.Ping(ctx))
	sent := must(client.ProduceSync(ctx, &kgo.Record{Topic: *topic, Value: []byte(value)}).First())
	client.AddConsumePartitions(map[string]map[int32]kgo.Offset{*topic: {sent.Partition: kgo.NewOffset().At(sent.Offset)}})
	fetches := client.PollRecords(ctx, 1)
	check(fetches.Err())
	return string(fetches.Records()[0].Value)
}

// tlsConfig returns nil if the client is to use no TLS.
func tlsConfig() *tls.Config {
	if *caPath == "" {
		return nil
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(*caPath)))
	return &tls.Config{RootCAs: roots}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
