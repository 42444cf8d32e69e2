#include "server/metrics/metrics.h"

#include <prometheus/metric_family.h>
#include <prometheus/text_serializer.h>

#include <algorithm>
#include <sstream>

namespace holdfast::server {
namespace {

prometheus::ClientMetric ToMetric(const HistogramSample& sample) {
  const DurationHistogram::Values& values = sample.values;
  prometheus::ClientMetric metric;
  for (const auto& [name, value] : sample.labels) metric.label.push_back({name, value});
  metric.histogram.sample_count = values.total;
  metric.histogram.sample_sum = values.sum_seconds;
  uint64_t cumulative = 0;
  for (int i = 0; i < DurationHistogram::kBuckets; ++i) {
    cumulative += values.counts[i];
    metric.histogram.bucket.push_back({cumulative, DurationHistogram::BoundSeconds(i)});
  }
  return metric;
}

prometheus::ClientMetric ToMetric(const MetricSample& sample, MetricKind kind) {
  prometheus::ClientMetric metric;
  for (const auto& [name, value] : sample.labels) metric.label.push_back({name, value});
  (kind == MetricKind::kCounter ? metric.counter.value : metric.gauge.value) = sample.value;
  return metric;
}

}  // namespace

void MetricsRegistry::AddCounter(std::string name, std::string help, const Counter* counter) {
  AddCounterOf(std::move(name), std::move(help),
               [counter] { return static_cast<double>(counter->value()); });
}

void MetricsRegistry::AddHistogram(std::string name, std::string help,
                                   const DurationHistogram* histogram) {
  AddHistograms(std::move(name), std::move(help), [histogram] {
    return std::vector<HistogramSample>{{{}, histogram->values()}};
  });
}

void MetricsRegistry::AddHistograms(std::string name, std::string help, Histograms histograms) {
  std::lock_guard lock(mutex_);
  families_.push_back(
      {.name = std::move(name), .help = std::move(help), .histograms = std::move(histograms)});
}

namespace {

MetricsRegistry::Samples One(MetricsRegistry::Gauge gauge) {
  return [gauge = std::move(gauge)] {
    std::vector<MetricSample> samples;
    if (const std::optional<double> value = gauge()) samples.push_back({{}, *value});
    return samples;
  };
}

}  // namespace

void MetricsRegistry::AddGauge(std::string name, std::string help, Gauge gauge) {
  AddSamples(std::move(name), std::move(help), MetricKind::kGauge, One(std::move(gauge)));
}

void MetricsRegistry::AddCounterOf(std::string name, std::string help, Gauge value) {
  AddSamples(std::move(name), std::move(help), MetricKind::kCounter, One(std::move(value)));
}

void MetricsRegistry::AddSamples(std::string name, std::string help, MetricKind kind,
                                 Samples samples) {
  std::lock_guard lock(mutex_);
  families_.push_back({.name = std::move(name),
                       .help = std::move(help),
                       .kind = kind,
                       .samples = std::move(samples)});
}

std::vector<MetricSample> MetricsRegistry::Read(std::string_view name) const {
  std::unique_lock lock(mutex_);
  const auto found = std::ranges::find(families_, name, &Family::name);
  if (found == families_.end() || found->samples == nullptr) return {};
  const Samples samples = found->samples;
  lock.unlock();
  return samples();
}

std::string MetricsRegistry::Scrape() const {
  std::vector<Family> families;
  {
    std::lock_guard lock(mutex_);
    families = families_;
  }
  std::vector<prometheus::MetricFamily> page;
  for (const Family& family : families) {
    prometheus::MetricFamily out;
    out.name = family.name;
    out.help = family.help;
    if (family.histograms != nullptr) {
      out.type = prometheus::MetricType::Histogram;
      for (const HistogramSample& sample : family.histograms()) {
        out.metric.push_back(ToMetric(sample));
      }
    } else {
      out.type = family.kind == MetricKind::kCounter ? prometheus::MetricType::Counter
                                                     : prometheus::MetricType::Gauge;
      for (const MetricSample& sample : family.samples()) {
        out.metric.push_back(ToMetric(sample, family.kind));
      }
    }
    if (!out.metric.empty()) page.push_back(std::move(out));
  }
  std::ostringstream text;
  prometheus::TextSerializer().Serialize(text, page);
  return std::move(text).str();
}

}  // namespace holdfast::server
