#include "tests/outside_programs.h"

namespace holdfast {

const char* const kPythonPath = HOLDFAST_TEST_PYTHON;
const char* const kEtcdPath = HOLDFAST_TEST_ETCD;
const char* const kEtcdctlPath = HOLDFAST_TEST_ETCDCTL;

}  // namespace holdfast
