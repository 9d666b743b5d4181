# The base of the released images, which `make release` reads. It has its own file, because Dependabot cannot update
# the ARG in the main Dockerfile.
FROM python:3.14-slim-trixie
