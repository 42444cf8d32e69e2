// Turns the problems of a diagnosis, which has one for each member, into one line for each problem.
#pragma once

#include "server/doctor/diagnosis.h"

namespace holdfast::server {

// Keeps the order. It is pure.
Problems SummarizeProblems(const Problems& problems);

}  // namespace holdfast::server
