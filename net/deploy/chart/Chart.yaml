apiVersion: v2
name: holdfast
description: A Holdfast cluster
version: 0.1.6
appVersion: "0.1.6"
