// Exercises locks, watches and transactions with the Go client. Usage: main HOST:PORT,…
package main

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	sessionTimeout = 20 * time.Second
	deadline       = 30 * time.Second
)

func main() {
	servers := strings.Split(os.Args[1], ",")
	first, second := open(servers), open(servers)
	defer first.Close()
	defer second.Close()

	lock := zk.NewLock(first, "/go-lock", zk.WorldACL(zk.PermAll))
	must(lock.Lock())
	locked := make(chan error, 1)
	go func() { locked <- zk.NewLock(second, "/go-lock", zk.WorldACL(zk.PermAll)).Lock() }()

	path, err := first.CreateProtectedEphemeralSequential("/go-", []byte("one"), zk.WorldACL(zk.PermAll))
	must(err)
	_, err = second.Sync(path)
	must(err)
	_, stat, events, err := second.GetW(path)
	must(err)
	_, err = first.Multi(
		&zk.CheckVersionRequest{Path: path, Version: stat.Version},
		&zk.SetDataRequest{Path: path, Data: []byte("two"), Version: stat.Version},
	)
	must(err)
	select {
	case event := <-events:
		must(event.Err)
	case <-time.After(deadline):
		panic("the watch did not fire")
	}
	select {
	case <-locked:
		panic("two clients hold the lock")
	default:
	}
	must(lock.Unlock())
	select {
	case err := <-locked:
		must(err)
	case <-time.After(deadline):
		panic("the waiting client did not get the lock")
	}
	fmt.Println("ok")
}

func open(servers []string) *zk.Conn {
	conn, _, err := zk.Connect(servers, sessionTimeout, zk.WithLogInfo(false))
	must(err)
	return conn
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
