"""Unit tests: python3 -B -m unittest discover -s bench -t bench"""
