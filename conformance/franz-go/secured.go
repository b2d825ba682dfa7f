package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type securedCase struct {
	Topic, Broker, Ca, Certificate, Mechanism, User, Password, Token, Value string
	PauseMs                                                                 int
}

// secured runs the cases of security/clients.py.
func secured() {
	var cases []securedCase
	if err := json.NewDecoder(os.Stdin).Decode(&cases); err != nil {
		panic(err)
	}
	var running sync.WaitGroup
	for _, one := range cases {
		running.Go(func() {
			if err := one.roundTrip(); err != nil {
				fmt.Println(one.Topic, err)
			} else {
				fmt.Println(one.Topic, "read back")
			}
		})
	}
	running.Wait()
}

func (c securedCase) roundTrip() error {
	ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
	defer cancel()
	opts, err := c.options()
	if err != nil {
		return err
	}
	producer := client(opts...)
	defer producer.Close()
	if err := producer.Ping(ctx); err != nil {
		return err
	}
	for _, ms := range []int{c.PauseMs, 0} {
		if err := producer.ProduceSync(ctx, &kgo.Record{Topic: c.Topic, Value: []byte(c.Value)}).FirstErr(); err != nil {
			return err
		}
		time.Sleep(time.Duration(ms) * time.Millisecond)
	}
	records, err := read(ctx, 2, append(opts, kgo.ConsumeTopics(c.Topic))...)
	if err == nil && string(records[1].Value) != c.Value {
		return errors.New("another value")
	}
	return err
}

func (c securedCase) options() ([]kgo.Opt, error) {
	opts := []kgo.Opt{kgo.SeedBrokers(c.Broker)}
	mechanisms := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: c.User, Pass: c.Password}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: c.User, Pass: c.Password}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: c.User, Pass: c.Password}.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: c.Token}.AsMechanism(),
	}
	if c.Mechanism != "" {
		opts = append(opts, kgo.SASL(mechanisms[c.Mechanism]))
	}
	if c.Ca == "" {
		return opts, nil
	}
	ca, err := os.ReadFile(c.Ca)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	if c.Certificate != "" {
		own, err := tls.LoadX509KeyPair(c.Certificate, c.Certificate)
		if err != nil {
			return nil, err
		}
		config.Certificates = []tls.Certificate{own}
	}
	return append(opts, kgo.DialTLSConfig(config)), nil
}
