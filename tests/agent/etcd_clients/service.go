// A service that uses etcd's clientv3 with its default settings. etcd_clients_test.py starts it,
// and describes what it does and prints.
//
// usage: service HOST:PORT
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var ctx = context.Background()

func reportFailure(what string, err error) {
	// The client replaces an error that has one of etcd's texts by its own, whatever the code.
	if status.Code(err) == codes.FailedPrecondition || err == rpctypes.ErrNoLeader {
		fmt.Println("refused", what)
	} else {
		fmt.Printf("failed %s %q\n", what, err)
	}
}

func repeat(pause time.Duration, what string, step func() error) {
	for ; ; time.Sleep(pause) {
		if err := step(); err != nil {
			reportFailure(what, err)
		}
	}
}

func read(client *clientv3.Client, key string) error {
	response, err := client.Get(ctx, key)
	if err == nil {
		fmt.Println("read", key, string(response.Kvs[0].Value))
	}
	return err
}

func hold(client *clientv3.Client, key string, ttl int64) error {
	lease, err := client.Grant(ctx, ttl)
	if err != nil {
		return err
	}
	if _, err = client.Put(ctx, key, "up", clientv3.WithLease(lease.ID)); err != nil {
		return err
	}
	renewals, err := client.KeepAlive(ctx, lease.ID)
	if err != nil {
		return err
	}
	for range renewals {
		fmt.Println("renewed", key)
	}
	fmt.Println("lost", key)
	return nil
}

func watch(client *clientv3.Client) {
	first, err := client.Get(ctx, "/config/", clientv3.WithPrefix())
	if err != nil {
		log.Fatal(err)
	}
	for _, entry := range first.Kvs {
		fmt.Println("event", first.Header.Revision, string(entry.Key), string(entry.Value))
	}
	next := clientv3.WithRev(first.Header.Revision + 1)
	for response := range client.Watch(ctx, "/config/", clientv3.WithPrefix(), next) {
		err = response.Err()
		for _, event := range response.Events {
			fmt.Println("event", event.Kv.ModRevision, string(event.Kv.Key), string(event.Kv.Value))
		}
	}
	log.Fatal("the watch has ended: ", err)
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: os.Args[1:]})
	if err != nil {
		log.Fatal(err)
	}
	for key, pause := range map[string]time.Duration{"/config/limit": 50, "/unmirrored": 250} {
		key := key
		go repeat(pause*time.Millisecond, key, func() error { return read(client, key) })
	}
	for key, ttl := range map[string]int64{"/leased/long": 60, "/leased/short": 2} {
		key, ttl := key, ttl
		go repeat(250*time.Millisecond, key, func() error { return hold(client, key, ttl) })
	}
	writes := 0
	go repeat(250*time.Millisecond, "/status", func() error {
		writes++
		_, err := client.Put(ctx, "/status", fmt.Sprint(writes))
		if err == nil {
			fmt.Println("wrote /status", writes)
		}
		return err
	})
	watch(client)
}
