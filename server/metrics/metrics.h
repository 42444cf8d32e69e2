// Metrics: what hot paths count, and the page that a scrape reads.
//
//   struct WatchMetrics { Counter events; };                        // lives with the hub
//   registry.AddCounter("holdfast_watch_events_total", "...", &hub->metrics.events);
//   registry.AddGauge("holdfast_watch_streams", "...", [hub] { return hub->streams(); });
//
// Counters and histograms are atomics that any thread increases without a lock. Gauges are
// functions, asked when somebody scrapes. The page is Prometheus' text format 0.0.4, written by
// prometheus-cpp.
// Threads: all. Add* before the first Scrape, or at any time: a lock guards the list alone.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "base/counter.h"
#include "base/duration_histogram.h"

namespace holdfast::server {

using base::Counter;
using base::DurationHistogram;

using MetricLabels = std::vector<std::pair<std::string, std::string>>;

// One family with labels that are known only at the scrape.
struct MetricSample {
  MetricLabels labels;
  double value = 0;
};
struct HistogramSample {
  MetricLabels labels;
  DurationHistogram::Values values;
};
enum class MetricKind { kCounter, kGauge };

class MetricsRegistry {
 public:
  // What is pointed at, or captured, outlives the registry's last Scrape.
  void AddCounter(std::string name, std::string help, const Counter* counter);
  void AddHistogram(std::string name, std::string help, const DurationHistogram* histogram);
  // nullopt: left out of this scrape.
  using Gauge = std::function<std::optional<double>()>;
  void AddGauge(std::string name, std::string help, Gauge gauge);
  void AddCounterOf(std::string name, std::string help, Gauge value);
  using Samples = std::function<std::vector<MetricSample>()>;
  void AddSamples(std::string name, std::string help, MetricKind kind, Samples samples);
  using Histograms = std::function<std::vector<HistogramSample>()>;
  void AddHistograms(std::string name, std::string help, Histograms histograms);

  // In the order of their adding.
  std::string Scrape() const;
  // Returns the current samples of one gauge or counter, or none if there is no such metric.
  std::vector<MetricSample> Read(std::string_view name) const;

 private:
  struct Family {
    std::string name;
    std::string help;
    MetricKind kind = MetricKind::kGauge;
    Histograms histograms = nullptr;
    Samples samples = nullptr;
  };
  mutable std::mutex mutex_;
  std::vector<Family> families_;
};

inline constexpr std::string_view kMetricsContentType = "text/plain; version=0.0.4; charset=utf-8";

}  // namespace holdfast::server
