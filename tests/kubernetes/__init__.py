"""Without this file, an installed Kubernetes client would hide this directory from imports."""
