// Discovers the service `metrics` with Prometheus' own `consul_sd_configs` implementation. The
// service must point to the agent itself.
package main

import (
	"context"
	"log"
	"log/slog"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/discovery"
	"github.com/prometheus/prometheus/discovery/consul"
	"github.com/prometheus/prometheus/discovery/targetgroup"
)

func main() {
	config := consul.DefaultSDConfig
	config.Server = os.Getenv("CONSUL_HTTP_ADDR")
	config.Services = []string{"metrics"}
	config.RefreshInterval = model.Duration(time.Second)
	refresh := discovery.NewRefreshMetrics(prometheus.NewRegistry())
	metrics := config.NewDiscovererMetrics(prometheus.NewRegistry(), refresh)
	if err := metrics.Register(); err != nil {
		log.Fatal(err)
	}
	discoverer, err := config.NewDiscoverer(discovery.DiscovererOptions{
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)), Metrics: metrics,
	})
	if err != nil {
		log.Fatal(err)
	}
	context, stop := context.WithTimeout(context.Background(), 5*time.Minute)
	defer stop()
	groups := make(chan []*targetgroup.Group)
	go discoverer.Run(context, groups)
	for found := range groups {
		for _, group := range found {
			for _, target := range group.Targets {
				if group.Labels["__meta_consul_service"] != "metrics" || target["__meta_consul_health"] != "passing" {
					log.Fatalf("%v has the target %v", group.Labels, target)
				}
				if address := string(target[model.AddressLabel]); address != config.Server {
					log.Fatalf("the target is %s", address)
				}
				return
			}
		}
	}
	log.Fatal("no target was found")
}
