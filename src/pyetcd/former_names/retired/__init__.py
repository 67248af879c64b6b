"""Code that a release offered, and that pyetcd itself no longer calls."""
