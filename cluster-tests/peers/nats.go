package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// The messages that are published before their acknowledgements are awaited.
const published = 2_000

// jetStream uses the message schedules of one stream with three replicas. It syncs every write, as Campanile does.
type jetStream struct {
	binary     string
	connection *nats.Conn
	client     jetstream.JetStream
	// isPrepared is true once the stream and its consumer exist.
	isPrepared bool
	// pings makes the client notice a silent server in about two seconds. By default, it takes minutes.
	pings bool
}

func (s *jetStream) name() string { return "NATS" }

func (s *jetStream) close() { s.connection.Close() }

func (s *jetStream) command(c *cluster, node int) *exec.Cmd {
	must(os.WriteFile(c.path(node, ".conf"), fmt.Appendf(nil, `server_name: n%d
listen: %s
jetstream { store_dir: %q, sync_interval: always }
cluster { name: peers, listen: %s, routes: ["nats://%s", "nats://%s", "nats://%s"] }
`, node, c.api[node], c.path(node, ""), c.peer[node], c.peer[0], c.peer[1], c.peer[2]), 0o600))
	return exec.Command(s.binary, "-c", c.path(node, ".conf"))
}

func (s *jetStream) write(c *cluster) (err error) {
	if s.connection == nil {
		options := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(20 * time.Millisecond)}
		if s.pings {
			options = append(options, nats.PingInterval(time.Second), nats.MaxPingsOutstanding(1))
		}
		s.connection, err = nats.Connect(strings.Join(c.api[:], ","), options...)
		if err != nil {
			return err
		}
		s.client, err = jetstream.New(s.connection)
		must(err)
	}
	// Short, because a request without a leader gets no answer.
	ctx, cancel := context.WithTimeout(context.Background(), 250*time.Millisecond)
	defer cancel()
	if !s.isPrepared {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		config := jetstream.StreamConfig{Name: "S", Subjects: []string{"s.*", "due"}, Replicas: 3, AllowMsgSchedules: true}
		if _, err = s.client.CreateStream(ctx, config); err != nil {
			return err
		}
		consumer := jetstream.ConsumerConfig{Durable: "w", FilterSubject: "due", AckWait: 5 * time.Second, MaxAckPending: 10_000}
		if _, err = s.client.CreateOrUpdateConsumer(ctx, "S", consumer); err != nil {
			return err
		}
		s.isPrepared = true
	}
	_, err = s.client.PublishMsg(ctx, timerMessage(-1, inAMonth(0)))
	return err
}

func (s *jetStream) leader() int {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	stream, err := s.client.Stream(ctx, "S")
	if err != nil || stream.CachedInfo().Cluster.Leader == "" {
		return -1
	}
	return int(stream.CachedInfo().Cluster.Leader[1] - '0')
}

func message(id int, schedule string) *nats.Msg {
	header := nats.Header{"Nats-Schedule": {schedule}, "Nats-Schedule-Target": {"due"}}
	return &nats.Msg{Subject: "s." + strconv.Itoa(id), Header: header, Data: []byte(payload(id))}
}

func timerMessage(id int, at time.Time) *nats.Msg {
	return message(id, "@at "+at.UTC().Format(time.RFC3339))
}

func (s *jetStream) setEach(first, last int) error {
	return setEach(first, last, func(id int, at time.Time) error {
		_, err := s.client.PublishMsg(context.Background(), timerMessage(id, at))
		return err
	})
}

func (s *jetStream) setAll(first, last int, at func(int) time.Time) error {
	return s.publishAll(first, last, func(id int) *nats.Msg { return timerMessage(id, at(id)) })
}

// flood uses a stream of its own.
func (s *jetStream) flood(first, last int) error {
	if first == 0 {
		config := jetstream.StreamConfig{Name: "B", Subjects: []string{"b.>"}, Replicas: 3, AllowMsgSchedules: true}
		_, err := s.client.CreateStream(context.Background(), config)
		must(err)
	}
	return s.publishAll(first, last, func(id int) *nats.Msg {
		message := timerMessage(id, inAMonth(id))
		message.Subject = "b." + message.Subject
		message.Header.Set("Nats-Schedule-Target", "b.due")
		return message
	})
}

func (s *jetStream) publishAll(first, last int, message func(id int) *nats.Msg) error {
	for ; first <= last; first += published {
		var acks []jetstream.PubAckFuture
		for id := first; id <= last && len(acks) < published; id++ {
			ack, err := s.client.PublishMsgAsync(message(id))
			if err != nil {
				return err
			}
			acks = append(acks, ack)
		}
		deadline := time.After(time.Minute)
		for _, ack := range acks {
			select {
			case <-ack.Ok():
			case err := <-ack.Err():
				return err
			case <-deadline:
				return context.DeadlineExceeded
			}
		}
	}
	return nil
}

func (s *jetStream) schedule(id int, cron string) error {
	_, err := s.client.PublishMsg(context.Background(), message(id, cron))
	return err
}

func (s *jetStream) consume(ctx context.Context, received func(delivery), settled func()) {
	for range workers {
		go func() {
			for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
				short, cancel := context.WithTimeout(ctx, time.Second)
				consumer, err := s.client.Consumer(short, "S", "w")
				cancel()
				for err == nil && ctx.Err() == nil {
					err = fetch(ctx, consumer, received, settled)
				}
			}
		}()
	}
}

// fetch takes one batch, and waits until the server has confirmed the acknowledgement of each message.
func fetch(ctx context.Context, consumer jetstream.Consumer, received func(delivery), settled func()) error {
	batch, err := consumer.Fetch(fetched, jetstream.FetchMaxWait(time.Second))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var acks sync.WaitGroup
	defer acks.Wait()
	for message := range batch.Messages() {
		var body struct{ ID int }
		must(json.Unmarshal(message.Data(), &body))
		metadata, err := message.Metadata()
		must(err)
		received(delivery{body.ID, strconv.FormatUint(metadata.Sequence.Stream, 10), time.Now()})
		acks.Go(func() {
			if message.DoubleAck(ctx) == nil {
				settled()
			}
		})
	}
	return nil
}
