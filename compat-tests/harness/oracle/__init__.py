"""Compares who may do what at a real MinIO and at the Ringfort that has taken it over."""
