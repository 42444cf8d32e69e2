// Fetches a server's HTTP status pages, such as /metrics, and parses Prometheus metrics.
#pragma once

#include <map>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::bench {

// Returns the whole response, with its headers, to a GET at a member on this machine. Returns
// Unavailable if there is no response in time, or if its status is not 200. A response is truncated
// at about 8 MiB.
absl::StatusOr<std::string> HttpGet(const std::string& endpoint, const std::string& path,
                                    absl::Duration timeout);
// Returns the sum of a metric's samples over all labels, or 0 if it has none. `text` is in the
// Prometheus text format.
double SumOfMetric(const std::string& text, const std::string& name);
// Parses a histogram that has no labels. Maps each bucket's upper bound to the number of
// observations up to that bound. The last bound is infinite. The map is empty if `text` has no such
// histogram.
std::map<double, double> BucketsOfMetric(const std::string& text, const std::string& name);

}  // namespace holdfast::bench
