// Exercises a cluster with Consul's Go client, and with libkv on top of it.
package main

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"time"

	libkv "github.com/docker/libkv/store/consul"
	"github.com/hashicorp/consul/api"
)

func main() {
	client, err := api.NewClient(api.DefaultConfig())
	if err != nil {
		log.Fatal(err)
	}
	for _, step := range []func(*api.Client) error{updateWithLibkv, findService, waitForKey, holdLock, generatePeeringToken} {
		if err := step(client); err != nil {
			log.Fatal(err)
		}
	}
}

// updateWithLibkv updates a key with libkv, which passes the X-Consul-Index of a read as `cas`.
func updateWithLibkv(client *api.Client) error {
	store, err := libkv.New([]string{api.DefaultConfig().Address}, nil)
	if err != nil {
		return err
	}
	if err := store.Put("libkv/state", []byte("new"), nil); err != nil {
		return err
	}
	for _, event := range []struct {
		name string
		run  func(*api.Client) error
	}{{"deletions", reapTombstones}, {"a restore", saveAndRestore}} {
		if err := event.run(client); err != nil {
			return err
		}
		pair, err := store.Get("libkv/state")
		if err != nil {
			return err
		}
		if _, _, err := store.AtomicPut(pair.Key, []byte(event.name), pair, nil); err != nil {
			return fmt.Errorf("libkv's AtomicPut after %s: %w", event.name, err)
		}
	}
	return nil
}

// reapTombstones deletes keys until the server reaps their tombstones, which raises the index of a
// key that never existed.
func reapTombstones(client *api.Client) error {
	_, before, err := client.KV().Get("libkv/absent", nil)
	if err != nil {
		return err
	}
	for number, start := 0, time.Now(); time.Since(start) < time.Minute; {
		var operations api.KVTxnOps
		for range 32 {
			number++
			key := fmt.Sprintf("libkv/deleted/%0400d", number)
			operations = append(operations, &api.KVTxnOp{Verb: api.KVSet, Key: key}, &api.KVTxnOp{Verb: api.KVDelete, Key: key})
		}
		if ok, response, _, err := client.KV().Txn(operations, nil); !ok {
			return fmt.Errorf("the deletions failed: %v %+v", err, response)
		}
		_, after, err := client.KV().Get("libkv/absent", nil)
		if err != nil || after.LastIndex > before.LastIndex {
			return err
		}
	}
	return fmt.Errorf("no tombstone was reaped")
}

// saveAndRestore restores a snapshot of the current state.
func saveAndRestore(client *api.Client) error {
	saved, _, err := client.Snapshot().Save(nil)
	if err != nil {
		return err
	}
	defer saved.Close()
	archive, err := io.ReadAll(saved)
	if err != nil {
		return err
	}
	return client.Snapshot().Restore(nil, bytes.NewReader(archive))
}

// findService registers an instance and finds it once its check passes.
func findService(client *api.Client) error {
	service := &api.AgentServiceRegistration{
		ID: "go-web-1", Name: "go-web", Port: 8080, Address: "127.0.0.1",
		Check: &api.AgentServiceCheck{TTL: "10m"},
	}
	if err := client.Agent().ServiceRegister(service); err != nil {
		return err
	}
	if err := client.Agent().UpdateTTL("service:go-web-1", "ready", api.HealthPassing); err != nil {
		return err
	}
	found, _, err := client.Health().Service("go-web", "", true, nil)
	if err != nil {
		return err
	}
	if len(found) != 1 || found[0].Service.Port != 8080 || found[0].Checks.AggregatedStatus() != api.HealthPassing {
		return fmt.Errorf("found %+v", found)
	}
	return client.Agent().ServiceDeregister("go-web-1")
}

// waitForKey waits for a change that another goroutine makes.
func waitForKey(client *api.Client) error {
	kv := client.KV()
	if _, err := kv.Put(&api.KVPair{Key: "go/color", Value: []byte("red")}, nil); err != nil {
		return err
	}
	_, meta, err := kv.Get("go/color", nil)
	if err != nil {
		return err
	}
	written := make(chan error, 1)
	go func() {
		_, err := kv.Put(&api.KVPair{Key: "go/color", Value: []byte("blue")}, nil)
		written <- err
	}()
	pair, _, err := kv.Get("go/color", &api.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: 30 * time.Second})
	if err != nil {
		return err
	}
	if string(pair.Value) != "blue" {
		return fmt.Errorf("the key is %q", pair.Value)
	}
	return <-written
}

// holdLock acquires and releases a lock.
func holdLock(client *api.Client) error {
	lock, err := client.LockKey("go/leader")
	if err != nil {
		return err
	}
	lost, err := lock.Lock(nil)
	if err != nil {
		return err
	}
	select {
	case <-lost:
		return fmt.Errorf("the lock was lost immediately")
	default:
	}
	if err := lock.Unlock(); err != nil {
		return err
	}
	return lock.Destroy()
}

// generatePeeringToken generates a peering token and deletes the pending peering.
func generatePeeringToken(client *api.Client) error {
	peerings := client.Peerings()
	token, _, err := peerings.GenerateToken(nil, api.PeeringGenerateTokenRequest{PeerName: "go-peer"}, nil)
	if err != nil {
		return err
	}
	peering, _, err := peerings.Read(nil, "go-peer", nil)
	if err != nil {
		return err
	}
	if token.PeeringToken == "" || peering == nil || peering.State != api.PeeringStatePending {
		return fmt.Errorf("the new peering is %+v", peering)
	}
	_, err = peerings.Delete(nil, "go-peer", nil)
	return err
}
