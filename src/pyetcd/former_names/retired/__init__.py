"""Code that pyetcd no longer uses, but that a release offered. Each file serves the package of its name."""
