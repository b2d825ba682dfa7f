package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// host runs members of a group for `churn.py`, until standard input ends. The group has the name of its topic.
func host(topic, protocol string) {
	leave := map[string]context.CancelFunc{}
	for {
		var verb, name string
		if _, err := fmt.Scan(&verb, &name); err != nil {
			return
		}
		if verb == "leave" {
			leave[name]()
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		leave[name] = cancel
		go member(ctx, name, topic, protocol)
	}
}

func member(ctx context.Context, name, topic, protocol string) {
	say := func(verb string) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			for _, partition := range partitions[topic] {
				fmt.Println(name, verb, partition)
			}
		}
	}
	chosen := map[string]kgo.Opt{
		"eager":       kgo.Balancers(kgo.RangeBalancer()),
		"cooperative": kgo.Balancers(kgo.CooperativeStickyBalancer()),
		"consumer":    kgo.ServerSideBalancer(),
	}
	cl := client(chosen[protocol], kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.SessionTimeout(20*time.Second), kgo.OnPartitionsAssigned(say("owns")), kgo.OnPartitionsRevoked(say("drops")),
		kgo.OnPartitionsLost(say("drops")))
	defer cl.CloseAllowingRebalance()
	for ctx.Err() == nil {
		records := cl.PollFetches(ctx).Records()
		for _, r := range records {
			fmt.Println(name, "reads", r.Partition, r.Offset, r.Offset+1)
		}
		if cl.CommitRecords(context.Background(), records...) == nil {
			for _, r := range records {
				fmt.Println(name, "commits", r.Partition, r.Offset+1)
			}
		}
		cl.AllowRebalance()
	}
}
