# `./dev last-release` runs the release's tests. This only checks the list of differences.
holdfast_python_test(last_release_differences_test unit DETERMINISTIC differences_test.py)
