"""The writer thread: runs operations on a draft, builds the new trees and commits them."""
