// What a server says of itself over HTTP: /metrics, and the like.
#pragma once

#include <map>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::bench {

// A page of a member on this machine, whole. Unavailable: nobody answers in time, or not with 200.
absl::StatusOr<std::string> HttpGet(const std::string& endpoint, const std::string& path,
                                    absl::Duration timeout);
// The sum of a metric's samples, whatever their labels, in the Prometheus text format.
double SumOfMetric(const std::string& text, const std::string& name);
// A histogram without labels: by upper bound (the last is infinite), how many were at most that.
std::map<double, double> BucketsOfMetric(const std::string& text, const std::string& name);

}  // namespace holdfast::bench
