apiVersion: v2
name: holdfast
description: A Holdfast cluster
version: 0.3.0
appVersion: "0.3.0"
